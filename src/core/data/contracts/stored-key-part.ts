// The result of looking up an Idempotency-Key in one partition, local or remote.

import type { IdempotencyKeyState } from '../../storage/partition/index.ts'

/** The committed records that one partition stores under an Idempotency-Key. */
export interface PartitionIdempotencyKeyState {
  readonly partition: number
  readonly held: IdempotencyKeyState
  /** The wall-clock append time of the first record. */
  readonly firstAppendedMs: number
}

/** The committed record that has one of the idempotency keys of a lookup. */
export interface FoundRecordKey {
  /** The index of the key within the lookup. */
  readonly key: number
  readonly partition: number
  readonly offset: number
  readonly appendedAt: number
}

/** An idempotency key in a lookup. `partition` is where its record will be appended, or null if that is not known. */
export interface RecordKeyQuery {
  readonly keyHash: Uint8Array
  readonly partition: number | null
}

/** One leader's response to a lookup of record keys. */
export interface RecordKeyReport {
  readonly found: readonly FoundRecordKey[]
  /** The indexes of the keys that another request may be appending to a different partition. */
  readonly contested: readonly number[]
}
