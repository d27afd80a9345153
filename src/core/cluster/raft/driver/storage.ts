// The interface through which Raft reads its durable state. All calls are synchronous. A write must be visible here
// once `stored` has been called for it. Raft never reads entries that were not reported as stored.

import type { RaftEntry } from '../log/entry.ts'
import type { RaftMembership } from '../membership.ts'
import type { ReplicaId } from '../replica-id.ts'

/** A position in the Raft log. Positions are compared by term first, then by index. */
export interface RaftLogPosition {
  readonly index: number
  readonly term: number
}

export function isPositionBefore(a: RaftLogPosition, b: RaftLogPosition): boolean {
  return a.term < b.term || (a.term === b.term && a.index < b.index)
}

/** Describes a snapshot. `index` and `term` identify the last entry that it includes. */
export interface RaftSnapshotMetadata extends RaftLogPosition {
  readonly voters: readonly ReplicaId[]
}

export interface VoteState {
  readonly term: number
  readonly votedFor: ReplicaId | null
}

export interface RaftStorage {
  /** Returns the last saved term and vote, or term 0 and no vote for a new folder. */
  vote(): VoteState
  /** Returns the newest intact snapshot. There is no gap between the end of this snapshot and the start of the log. */
  snapshot(): RaftSnapshotMetadata | null
  /** Returns the first index in the log, or `lastIndex() + 1` if the log is empty. */
  firstIndex(): number
  /**
   * Returns the last index of the log. If no entry follows the snapshot, returns the snapshot's last index. Returns 0
   * for a new folder.
   */
  lastIndex(): number
  /**
   * Returns the term of the entry at `index`. Returns null unless the index is in the log or is the last index of the
   * snapshot.
   */
  term(index: number): number | null
  /** Returns the voter sets from the log entries that follow the snapshot, in log order. */
  memberships(): readonly RaftMembership[]
  /** Returns the first index of the entry that contains `index`, which must be in the log. */
  startOf(index: number): number
  /**
   * Returns complete entries from index `from` up to at most `upTo`. Their total size is limited to `bytesMax`, but at
   * least one entry is returned. Returns null if they cannot be read synchronously. Raft then retries later.
   */
  entries(from: number, upTo: number, bytesMax: number): readonly RaftEntry[] | null
}
