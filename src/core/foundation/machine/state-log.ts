// The ordered log that stores a state machine's records. It can be a local log on one broker or a replicated log. In
// both cases, a batch is appended first and is later either committed or lost.
//
// A record has an optional key and an optional value. The state machine and the log implementation define the meaning
// of keys. The listener is called from the event loop, never from inside `append`.

import type { StoredRecord } from './machine.ts'

export interface StateLog {
  /** The offset that the next record will receive. */
  readonly endOffset: number
  /** All records below this offset are committed. It never decreases. */
  readonly committedEnd: number
  /** True if this broker is the leader. On a follower, records are committed without a local call to `append`. */
  readonly isLeading: boolean
  /** True if no other broker has a replica, so no other broker can have become the leader. */
  readonly isOnlyReplica: boolean
  listen(listener: StateLogListener): void
  /**
   * Confirms that no other broker was the leader at the time of the call. Returns null instead of a promise if this is
   * already certain. A request that wrote nothing must wait for this confirmation before it responds.
   */
  confirm(): Promise<boolean> | null
  /** Appends the records atomically, as one batch. */
  append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal
  /** Visits the records of the latest snapshot. Resolves to the snapshot's end offset, or 0 if there is no snapshot. */
  readSnapshot(visit: (record: StoredRecord) => void): Promise<number>
  /** Visits the records in [from, upTo) in order, including uncommitted ones. Rejects if some have been deleted. */
  read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void>
  /**
   * Saves a snapshot of the committed state below `nextOffset`. Once it is durable, older snapshots and the log below
   * that offset may be deleted. `records` is consumed over many event-loop ticks. If the result is `disk-full`, nothing
   * changed.
   */
  saveSnapshot(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved' | 'disk-full'>
}

export interface StateLogAppendResult {
  kind: 'appended'
  baseOffset: number
}

/** The reason why an append was rejected. No record was appended. */
export interface StateLogRefusal {
  kind: 'disk-full' | 'not-leading' | 'overloaded'
}

export interface StateLogListener {
  /** Called when this broker becomes the leader. Leadership lasts until `onLost`. */
  onLeading(): void
  /**
   * Called when a snapshot has replaced the log. All records below `end` are committed and must be loaded from the
   * snapshot.
   */
  onRestored(end: number): void
  onCommitted(end: number): void
  /**
   * Called when the records from offset `from` on were removed from the log and `endOffset` was lowered.
   *
   * If `outcome` is `none`, the disk was full and no broker stores the records. If it is `unknown`, another leader's
   * log replaced them, and they may still have been committed.
   */
  onLost(from: number, outcome: 'none' | 'unknown'): void
}

/** Thrown by `readSnapshot` after it has deleted a snapshot that failed to load. The load must start again. */
export class SnapshotDiscardedError extends Error {}

/** Thrown by `read` if a snapshot has replaced the records. The reader must load that snapshot. */
export class RecordsReplacedError extends Error {}
