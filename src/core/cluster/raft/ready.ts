// The work that the Raft state machine requests from its driver. The driver processes the fields of a `RaftReady` in
// order and reports back with `voteSaved`, `stored` and `applied`. It may take the next `RaftReady` before reporting.
//
// The state machine enforces the durability order, not the driver. It releases no message or write while a vote is
// being saved. It acknowledges entries only after `stored`, and counts its own log and vote only once they are reported
// durable. Every message in a `RaftReady` can therefore be sent immediately.

import type { ReplicaId } from './replica-id.ts'
import type { RaftSnapshotMetadata, VoteState } from './driver/storage.ts'
import type { RaftEntry } from './log/entry.ts'
import type { RaftMessage } from './messages/message.ts'

export type RaftRole = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

export interface RaftSoftState {
  readonly role: RaftRole
  readonly term: number
  readonly leader: ReplicaId | null
}

export type RaftWrite =
  /** Appends entries, after truncating the log at the index of the first one. */
  | { readonly kind: 'append'; readonly seq: number; readonly entries: readonly RaftEntry[] }
  /** Installs the received snapshot and resets the log to start after it. */
  | { readonly kind: 'install'; readonly seq: number; readonly head: RaftSnapshotMetadata }

export interface RaftReady {
  /**
   * Set if the role, term or leader changed. If this replica has lost leadership, its uncommitted proposals have an
   * unknown outcome.
   */
  readonly softState: RaftSoftState | null
  /** The term and vote to sync to both copies of the state file. Call `voteSaved` afterwards. */
  readonly vote: VoteState | null
  /** Writes to perform in order. `stored(seq)` reports that a write and all earlier ones are synced. */
  readonly writes: readonly RaftWrite[]
  readonly messages: readonly RaftMessage[]
  /** An installed snapshot that must replace the application state. Call `applied(head.index)` afterwards. */
  readonly restore: RaftSnapshotMetadata | null
  /** Committed and locally durable entries to apply in order. Call `applied` with the last index afterwards. */
  readonly committed: readonly RaftEntry[]
  /** The ids of reads that can be served once `committed` has been applied. */
  readonly reads: readonly number[]
  /** The ids of reads that failed because leadership ended. A retry needs a new read. */
  readonly droppedReads: readonly number[]
}
