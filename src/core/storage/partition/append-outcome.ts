// The outcomes of appending one batch on a leader. A refusal changes nothing. The offsets, sequence or epoch in an
// outcome may depend on uncommitted batches, so the caller must await `whenCommitted(endOffset - 1)` before it returns
// the outcome to a client. For a duplicate, `whenCommitted(lastOffset)` is enough.

import type { HeldWork } from './cleanup-holds.ts'

/** A record of a batch whose own idempotency key is already stored, with the position of the original. */
export interface RepeatedRecord {
  readonly ordinal: number
  readonly offset: number
  readonly appendedAt: number
}

interface BatchPosition {
  /** The records that were removed from a batch with record keys, in order. */
  repeats?: readonly RepeatedRecord[]
  baseOffset: number
  lastOffset: number
  count: number
  appendedAt: number
}

/** A successful append. For a duplicate, the offsets are those of the original batch. */
export type AppendSuccess = ({ kind: 'appended' } & BatchPosition) | ({ kind: 'duplicate' } & BatchPosition)

export type AppendRefusal =
  /** Part of the log is corrupt, so it accepts no appends. */
  | { kind: 'damaged'; offset: number; nextReadableOffset: number }
  /** Producer and idempotency key state is being reloaded after a failed disk write. */
  | { kind: 'loading' }
  /** The partition accepts no new records. Retries of stored batches are still reported as duplicates. */
  | { kind: 'retiring' }
  /** Like `retiring`, but the resize has not finished, so the partition may reopen. */
  | { kind: 'sealing' }
  /** The topic has a key index, which does not support transactions. */
  | { kind: 'indexed-transaction' }
  /** The topic has a key index, and the key of a record belongs to another partition. */
  | { kind: 'misplaced-key'; partition: number; keyPartition: number }
  /** The batch has new keys that would exceed a limit of the key index. */
  | { kind: 'too-many-keys'; scope: 'partition' | 'broker'; keysMax: number }
  /** The topic's `keep` setting holds too many bytes beyond their retention. */
  | { kind: 'work-overdue'; holder: HeldWork['holder']; overdueBytes: number; overdueBytesMax: number }
  | { kind: 'offset-mismatch'; nextOffset: number }
  | { kind: 'producer-fenced'; currentEpoch: number }
  /**
   * The batch does not have the expected producer sequence number. If `isAhead` is true, the batches before it may
   * still arrive. Otherwise it is a retry of a batch that was stored long ago.
   */
  | { kind: 'sequence-gap'; expectedSequence: number; isAhead: boolean }
  /** The producer has no state in this partition, or its state has expired, so it must start at sequence 0. */
  | { kind: 'producer-unknown' }
  /**
   * A transaction marker has already ended the transaction in this partition. `by` is null, because only the
   * coordinator has the information about who ended it.
   */
  | { kind: 'transaction-ended'; isCommitted: boolean; by: null }
  /**
   * The partition has reached the maximum number of transactions that it tracks, counting both open and recently ended
   * ones.
   */
  | { kind: 'too-many-transactions' }
  /**
   * The Idempotency-Key was already used with different records, or this batch does not directly follow the records
   * already stored under the key.
   */
  | { kind: 'key-conflict'; nextOrdinal: number }
