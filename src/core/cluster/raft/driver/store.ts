// The driver's interface to a replica's durable state: log, vote and snapshots. It adds writes to `RaftStorage`. Writes
// run in call order and report when they are durable. The broker implements this port with a `core/storage/log`, a state file
// and snapshot files.
//
// `onRefused` means that the disk is full. All writes not yet reported as stored are discarded, and the store does
// nothing until `settled` resolves. Its state is then the same as after a restart.

import type { RaftEntry } from '../log/entry.ts'
import type { ReplicaId } from '../replica-id.ts'
import type { RaftLogPosition, RaftStorage, RaftSnapshotMetadata, VoteState } from './storage.ts'

export interface RaftStore extends RaftStorage {
  listen(listener: RaftStoreListener): void
  /** Saves the term and vote. Resolves when both copies are synced. */
  saveVote(vote: VoteState): Promise<void>
  /** Truncates the log at the index of the first given entry, and then appends the entries. */
  append(seq: number, entries: readonly RaftEntry[]): void
  /** Installs the received snapshot and resets the log to start after it. */
  install(seq: number, head: RaftSnapshotMetadata): void
  settled(): Promise<void>
  close(): Promise<void>
  /** Reads a chunk of the newest snapshot. Returns null if that snapshot is not at `position`. */
  snapshotChunk(position: RaftLogPosition, from: number, bytesMax: number): SnapshotChunk | null
  /** Starts receiving a snapshot and discards any earlier one that was not installed. */
  beginReceiving(head: RaftSnapshotMetadata): void
  /** Writes a chunk of the incoming snapshot. Returns false if the disk is full. */
  receive(from: number, bytes: Uint8Array): boolean
  /** Resolves to whether the received snapshot is complete, durable and matches `head`. */
  verifyReceived(head: RaftSnapshotMetadata): Promise<boolean>
}

/**
 * Stores evidence that the data folder of this replica, or of another voter, was rolled back. Writes are best effort.
 */
export interface RollbackEvidenceStore {
  /**
   * Whether pre-votes may list the voters. It is stored, because a restarted broker does not know the feature level until
   * a leader has been elected.
   */
  readonly sharesVoters: boolean
  shareVoters(): void
  /** True if this replica's folder may have been rolled back and the replica has not caught up since. */
  readonly isRolledBack: boolean
  setRolledBack(isRolledBack: boolean): void
  /** Returns the last committed entry that `voter` has reported as stored, or null if it never reported one. */
  witnessed(voter: ReplicaId): RaftLogPosition | null
  witness(voter: ReplicaId, stored: RaftLogPosition): void
}

export interface SnapshotChunk {
  readonly bytes: Uint8Array
  readonly bytesTotal: number
}

/** Receives store events. It is called from the event loop, never from within a call to the store. */
export interface RaftStoreListener {
  /** The write `seq` and all earlier writes are durable. */
  onStored(seq: number): void
  /** Entries that were not available synchronously can now be requested again. */
  onEntriesAvailable(): void
  onRefused(): void
}
