// Finds pending records by their `job-id` header. The first search reads the log into an index of four bytes per job,
// and later searches add the records since then. A coordinator that is never asked pays nothing.

import { type Infer, JOB_ID_HEADER, schema, yieldToEventLoop } from '../../foundation/base/index.ts'
import { DiskError } from '../../foundation/ports/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import { readRecordHeader, RecordFieldSpans, RecordReader } from '../../storage/record/index.ts'
import type { ScheduledDeliveryContext } from './delivery-host.ts'
import type { ScheduleMachine } from './machine/schedule-machine.ts'
import {
  decodeScheduledRecord,
  decodeScheduledRecordMetadata,
  isScheduledRecordValue,
} from './machine/scheduled-record.ts'
import type { ScheduledRecordReader } from './scheduled-record-reader.ts'

const { isBoolean, isCount, isResourceName, isString, isTopicIdField, listOf } = schema

export const DELAYED_JOB_QUERY_SCHEMA = {
  topicId: isTopicIdField,
  queue: isResourceName,
  /** The tags of the queue. */
  tags: listOf(isString),
  id: isString,
  /** Only lower positions are searched. */
  before: isCount,
}

export const DELAYED_JOB_SCHEMA = {
  place: isCount,
  scheduledAt: isCount,
  deliverAt: isCount,
  tags: listOf(isString),
  isCancelled: isBoolean,
}

export type DelayedJobQuery = Infer<typeof DELAYED_JOB_QUERY_SCHEMA>
export type DelayedJob = Infer<typeof DELAYED_JOB_SCHEMA>

/** An entry has a position within its page in the low bits, and the hash of the job's id in the others. */
const PAGE_POSITIONS = 4_096
const POSITION_MASK = PAGE_POSITIONS - 1
const ENTRIES_PER_STEP = 100_000
const JOBS_PER_REPLY = 50
/** A reply also ends at this much JSON of tags, so that it fits in the header of a peer message. */
const TAG_CHARS_PER_REPLY = 128 * 1024
/** A search waits this long for the index, which continues to grow afterwards. */
const INDEX_WAIT_MS = 1_000

export class DelayedJobFinder {
  readonly machine: ScheduleMachine
  readonly #replica: Replica
  readonly #stored: ScheduledRecordReader
  readonly #context: ScheduledDeliveryContext
  readonly #record = new RecordFieldSpans()
  /** Ascending entries, by the ascending first position of their page. Every pending job below `#indexedEnd` has one. */
  readonly #pages = new Map<number, Int32Array>()
  #indexedEnd = 0
  #indexing: Promise<boolean> | null = null

  constructor(
    machine: ScheduleMachine,
    replica: Replica,
    stored: ScheduledRecordReader,
    context: ScheduledDeliveryContext,
  ) {
    this.machine = machine
    this.#replica = replica
    this.#stored = stored
    this.#context = context
  }

  /** Returns some of the committed jobs that match, newest first. Resolves to null if the search must be repeated. */
  async find(query: DelayedJobQuery): Promise<DelayedJob[] | null> {
    if (this.machine.count === 0 || this.machine.topic(query.topicId) === null) return []
    for (const end = this.#stored.committedEnd; this.#indexedEnd < end;) {
      this.#indexing ??= this.#extendIndex().finally(() => (this.#indexing = null))
      if ((await this.#context.timers.within(INDEX_WAIT_MS, this.#indexing)) !== true) return null
    }
    const jobs: DelayedJob[] = []
    let tagChars = 0
    for await (const place of this.#candidates(hashJobId(query.id), query.before)) {
      const [value] = await this.#stored.read([place])
      if (value === null) return null
      const { topicId, scheduledAt, deliverAt } = decodeScheduledRecordMetadata(value)
      if (topicId !== query.topicId || this.#decodeJobId(value) !== query.id) continue
      const { tags } = this.#record
      if (query.tags.length > 0 && !tags.some((tag) => query.tags.includes(tag))) continue
      const isCancelled = this.machine.cancellations.get(place)?.queues.includes(query.queue) === true
      if (jobs.push({ place, scheduledAt, deliverAt, tags, isCancelled }) === JOBS_PER_REPLY) break
      tagChars += JSON.stringify(tags).length
      if (tagChars >= TAG_CHARS_PER_REPLY) break
    }
    return jobs
  }

  /** Yields the pending positions with a hash in descending order, and drops the pages that have no pending job. */
  async *#candidates(hash: number, before: number): AsyncGenerator<number> {
    let visited = 0
    for (const first of [...this.#pages.keys()].reverse()) {
      const entries = this.#pages.get(first)
      if (entries?.some((entry) => this.#isPending(first + (entry & POSITION_MASK))) !== true) this.#pages.delete(first)
      else yield* positionsWithHash(entries, first, hash).filter((place) => place < before && this.#isPending(place))
      visited += PAGE_POSITIONS
      if (visited < ENTRIES_PER_STEP) continue
      visited = 0
      await yieldToEventLoop(this.#context.clock)
    }
  }

  /** Resolves to false if the log could not be read to its end. */
  async #extendIndex(): Promise<boolean> {
    const end = this.#stored.committedEnd
    const reader = new RecordReader()
    const entries: number[] = []
    let first = 0
    let next = this.#indexedEnd
    const flush = (): void => {
      if (entries.length > 0)
        this.#pages.set(first, Int32Array.from([...(this.#pages.get(first) ?? []), ...entries.splice(0)]))
    }
    const visit = (bytes: Uint8Array, at: number): void => {
      if (!reader.open(bytes, at, this.#context.codec)) return
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const { offset } = record
        if (offset < next || !this.#isPending(offset)) continue
        next = offset + 1
        const value = record.value.subarray(record.valueStart, record.valueEnd)
        const id = isScheduledRecordValue(value) ? this.#decodeJobId(value) : null
        if (id === null) continue
        if (offset >= first + PAGE_POSITIONS) flush()
        first = offset - (offset % PAGE_POSITIONS)
        entries.push(hashJobId(id) | (offset - first))
      }
    }
    try {
      await this.#replica.scan(next, end, visit)
      next = Math.max(next, end)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
    }
    flush()
    this.#indexedEnd = next
    return next >= end
  }

  #isPending(place: number): boolean {
    return this.machine.isWaiting(place) || this.machine.isBound(place)
  }

  #decodeJobId(value: Uint8Array): string | null {
    decodeScheduledRecord(value, this.#record)
    return readRecordHeader(this.#record, JOB_ID_HEADER)
  }
}

function positionsWithHash(entries: Int32Array, first: number, hash: number): number[] {
  const positions: number[] = []
  for (let i = entries.length - 1; i >= 0; i--)
    if ((entries[i] & ~POSITION_MASK) === hash) positions.push(first + (entries[i] & POSITION_MASK))
  return positions
}

function hashJobId(id: string): number {
  let hash = 0
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x9e37_79b1)
  return hash & ~POSITION_MASK
}
