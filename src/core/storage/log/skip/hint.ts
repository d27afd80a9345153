// What a filtered reader tells the log, and how it recognizes the batches that the log has skipped.

import { limits } from '../../../foundation/base/index.ts'
import { BATCH_HEADER_BYTES, hashOfKey } from '../../record/index.ts'

export const SKIP_FIELDS = ['key', 'tag', 'job'] as const
export type SkipField = (typeof SKIP_FIELDS)[number]

/** Every record that the reader wants has one of the hashes in this field. Hints travel between brokers. */
export interface SkipHint {
  readonly field: SkipField
  readonly hashes: readonly number[]
}

/** A lookup, and the search for the next block in the file, take about as long as scanning this many bytes. */
const SKIP_COST_BYTES = 32 * 1024
const encoder = new TextEncoder()

/** Returns the hint for a filter, or null if the reader must scan. */
export function skipHintOf({ keys, tags }: Record<'keys' | 'tags', ReadonlySet<string> | null>): SkipHint | null {
  if (keys !== null) return createHint('key', [...keys])
  return tags && createHint('tag', [...tags])
}

export function jobSkipHintOf(id: string): SkipHint | null {
  // Decoding a header removes a byte order mark.
  return createHint('job', [id, `\ufeff${id}`])
}

/** Whether the result of a read may be a stand-in: one empty batch in place of records that other readers want. */
export function mayBeStandIn(batches: Uint8Array): boolean {
  return batches.length === BATCH_HEADER_BYTES
}

/** Returns the number of bytes that a read counts toward the next yield to the event loop. */
export function readCostOf(batches: Uint8Array): number {
  return mayBeStandIn(batches) ? SKIP_COST_BYTES : batches.length
}

function createHint(field: SkipField, terms: readonly string[]): SkipHint | null {
  // Any invalid UTF-8 decodes to the replacement character, so the stored bytes of such a term are unknown.
  if (terms.length > limits.FILTER_KEYS_MAX || terms.some((term) => term.includes('\ufffd'))) return null
  return { field, hashes: terms.map((term) => encoder.encode(term)).map((term) => hashOfKey(term, 0, term.length)) }
}
