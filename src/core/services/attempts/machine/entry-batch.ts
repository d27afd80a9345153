// The entries of the attempt history, and the batches in which they are sent and stored. A batch stores each distinct
// text once, because consecutive failures usually have the same reason and detail.

import { type Infer, schema } from '../../../foundation/base/index.ts'

const { isCount, isPartitionNumber, isString, listOf, objectWith, oneOf, optional } = schema

export const ATTEMPT_OUTCOMES = ['failed', 'lease-expired', 'connection-lost', 'delivered'] as const
/** What caused a push request: the queue's own delivery, a test event, or a request to send a record again. */
export const PUSH_TRIGGERS = ['queue', 'test', 'resend'] as const

const VALUE_SCHEMA = {
  /** The wall-clock time at which the attempt ended. */
  at: isCount,
  outcome: oneOf(...ATTEMPT_OUTCOMES),
  partition: optional(isPartitionNumber),
  offset: optional(isCount),
  /** The number of consecutive jobs from `offset` on that a completion covers. */
  count: optional(isCount),
  /** The epoch of the partition's latest data loss before the record was read. */
  lossEpoch: optional(isCount),
  attempt: optional(isCount),
  isDead: optional(oneOf(true)),
  /** Present if the delivery used none of the record's attempts. */
  isUncounted: optional(oneOf(true)),
  durationMs: optional(isCount),
  trigger: optional(oneOf(...PUSH_TRIGGERS)),
  /** The HTTP status of the response to a push request or to a webhook delivery. */
  status: optional(isCount),
}

/** The text fields. In a batch, each is an index into `texts`. */
const TEXT_SCHEMA = {
  receiver: optional(isCount),
  reason: optional(isCount),
  detail: optional(isCount),
  response: optional(isCount),
  code: optional(isCount),
  userAgent: optional(isCount),
  deliveryId: optional(isCount),
  /** The topic that an administrative change concerns. `detail` has the change as JSON. */
  subject: optional(isCount),
}
type TextField = keyof typeof TEXT_SCHEMA
const TEXT_FIELDS = Object.keys(TEXT_SCHEMA) as TextField[]

/** A delivery of a queue's record, a push request, a rejected webhook delivery or an administrative change. */
export type AttemptEntry = Infer<typeof VALUE_SCHEMA> & { readonly [Field in TextField]?: string | undefined }

/** Maximum number of entries in a batch. */
export const BATCH_ENTRIES_MAX = 1_024

/** Unknown fields of an entry are ignored, so that a later version can add some. */
export const ENTRY_BATCH_SCHEMA = {
  texts: listOf(isString),
  entries: listOf(objectWith({ ...VALUE_SCHEMA, ...TEXT_SCHEMA }), BATCH_ENTRIES_MAX),
}

export type EntryBatch = Infer<typeof ENTRY_BATCH_SCHEMA>
export type BatchedEntry = EntryBatch['entries'][number]

/** A batch accepts no further entry once it has this size. */
const FULL_BATCH_BYTES = 64 << 10
/** The sizes at which a batch, an entry and a text are counted. They approximate the memory of the objects. */
const BATCH_OVERHEAD_BYTES = 512
const ENTRY_BYTES = 192
const TEXT_OVERHEAD_BYTES = 32

function textBytes(text: string): number {
  return TEXT_OVERHEAD_BYTES + JSON.stringify(text).length * (/[\u0080-\uffff]/.test(text) ? 2 : 1)
}

/** Returns the size at which a batch counts toward the limits of the history. */
export function entryBatchBytes({ texts, entries }: EntryBatch): number {
  return texts.reduce((sum, text) => sum + textBytes(text), BATCH_OVERHEAD_BYTES + entries.length * ENTRY_BYTES)
}

export function expandEntry(batched: BatchedEntry, texts: readonly string[]): AttemptEntry {
  const entry: Record<string, unknown> = { ...batched }
  for (const field of TEXT_FIELDS) if (batched[field] !== undefined) entry[field] = texts[batched[field]]
  return entry as AttemptEntry
}

export class EntryBatchBuilder {
  readonly #indexOfText = new Map<string, number>()
  readonly #entries: BatchedEntry[] = []
  #bytes = 0

  /** The size of the batch, as `entryBatchBytes` counts it, or 0 if the batch is empty. */
  get bytes(): number {
    return this.#bytes
  }

  get count(): number {
    return this.#entries.length
  }

  get isFull(): boolean {
    return this.#bytes >= FULL_BATCH_BYTES
  }

  /** Adds an entry. Returns the number of bytes by which the batch has grown. */
  add(entry: AttemptEntry): number {
    let added = ENTRY_BYTES + (this.#entries.length === 0 ? BATCH_OVERHEAD_BYTES : 0)
    const batched: Record<string, unknown> = { ...entry }
    for (const field of TEXT_FIELDS) {
      const text = entry[field]
      if (text === undefined) continue
      if (!this.#indexOfText.has(text)) {
        this.#indexOfText.set(text, this.#indexOfText.size)
        added += textBytes(text)
      }
      batched[field] = this.#indexOfText.get(text)
    }
    this.#entries.push(batched as BatchedEntry)
    this.#bytes += added
    return added
  }

  finish(): EntryBatch {
    return { texts: [...this.#indexOfText.keys()], entries: this.#entries }
  }
}

/** Returns the batch without the texts of the selected entries that can quote a record, or null if they have none. */
export function withoutQuotingTexts(
  { entries, texts }: EntryBatch,
  selects: (entry: BatchedEntry) => boolean,
): EntryBatch | null {
  if (!entries.some((entry) => (entry.reason ?? entry.detail ?? entry.response) !== undefined && selects(entry)))
    return null
  const builder = new EntryBatchBuilder()
  for (const entry of entries) {
    const { reason: _reason, detail: _detail, response: _response, ...rest } = entry
    builder.add(expandEntry(selects(entry) ? rest : entry, texts))
  }
  return builder.finish()
}
