// The unfinished jobs that one compaction run spares, and their keys.

import { hashOfKey, type RecordFieldSpans } from '../../record/index.ts'

/** Is called for each record of the batch at byte position `at`, in order. `ordinal` is its index in the batch. */
export type RecordPredicate = (record: RecordFieldSpans, bytes: Uint8Array, at: number, ordinal: number) => boolean

/** Keys that share a bit can only delay the removal of each other's tombstones. */
const KEY_BITS = 1 << 22

export class HeldJobs {
  readonly #isUnfinished: RecordPredicate
  readonly #keys = new Uint8Array(KEY_BITS / 8)

  constructor(isUnfinished: RecordPredicate) {
    this.#isUnfinished = isUnfinished
  }

  /** Returns whether the record is an unfinished job, and if so remembers its key. */
  note(record: RecordFieldSpans, bytes: Uint8Array, at: number, ordinal: number): boolean {
    if (!this.#isUnfinished(record, bytes, at, ordinal)) return false
    if (record.keyStart < 0) return true
    const bit = bitOf(record)
    this.#keys[bit >>> 3] |= 1 << (bit & 7)
    return true
  }

  /** Whether a job that has been noted may have the key of this record. */
  mayHaveKeyOf(record: RecordFieldSpans): boolean {
    if (record.keyStart < 0) return false
    const bit = bitOf(record)
    return (this.#keys[bit >>> 3] & (1 << (bit & 7))) !== 0
  }
}

function bitOf({ key, keyStart, keyEnd }: RecordFieldSpans): number {
  return hashOfKey(key, keyStart, keyEnd) & (KEY_BITS - 1)
}
