// Restricts a replica whose data folder may have been rolled back. It may have lost entries that it acknowledged and
// votes that it cast, so a majority that includes it proves nothing. The replica abstains: it neither votes nor
// campaigns, and its replies neither commit an entry nor confirm a read. It stops abstaining in one of two ways:
//
// - Caught up: a leader committed a new entry without this replica, and this replica has stored the log through that
//   entry.
// - All polled: every other voter has reported its log end in a pre-vote. Each committed entry is in one of those logs,
//   so the replica may support any candidate whose log reaches the most up-to-date one. This lets a cluster start if
//   several of its folders were copied or restored together.
//
// Both use only messages that every version sends.

import type { ReplicaId } from '../replica-id.ts'
import { isPositionBefore, type RaftLogPosition } from '../driver/storage.ts'

/** The evidence that the data folder may have been rolled back to an earlier state of this replica. */
export type RollbackEvidence =
  /** The files are copies, or an earlier process detected a rollback and did not catch up. */
  | 'copied-folder'
  /** This replica has acknowledged entries to the leader, but they are now missing from its log. */
  | 'leader'
  /** Another voter reports that this replica had stored committed entries that are now missing from its log. */
  | 'witness'

export class DataRollbackDetector {
  readonly evidence: RollbackEvidence
  /** The most up-to-date log end that any voter has reported. */
  bestReportedEnd: RaftLogPosition = { index: 0, term: 0 }
  /** The highest term that a voter has reported. The replica may have voted in any term up to this one. */
  termMax = 0
  /** True once every other voter has reported. */
  isPolled = false
  readonly #id: ReplicaId
  readonly #reported = new Set<ReplicaId>()
  /**
   * If the local log lists this replica as the only voter, the replica waits until this tick for messages from other
   * voters. Those voters may have been added after its data folder was copied.
   */
  readonly #soleVoterWaitsUntil: number
  #hasUnknownVoters: boolean
  /** The term and commit index from the first append message that the current leader sent to this replica. */
  #firstCommit: RaftLogPosition | null = null

  constructor(id: ReplicaId, evidence: RollbackEvidence, soleVoterWaitsUntil: number) {
    this.#id = id
    this.evidence = evidence
    this.#soleVoterWaitsUntil = soleVoterWaitsUntil
    this.#hasUnknownVoters = evidence !== 'copied-folder'
  }

  /** Records the log end and the current term of a voter. */
  report(voter: ReplicaId, end: RaftLogPosition, term: number): void {
    this.#reported.add(voter)
    if (isPositionBefore(this.bestReportedEnd, end)) this.bestReportedEnd = end
    this.termMax = Math.max(this.termMax, term)
  }

  /**
   * Called when another replica is found to be the leader or to have a newer log. If the local log lists this replica
   * as the only voter, that voter set must be outdated.
   */
  noteUnknownVoter(): void {
    this.#hasUnknownVoters = true
  }

  noteAppend(term: number, commit: number): void {
    this.noteUnknownVoter()
    if (this.#firstCommit?.term !== term) this.#firstCommit = { term, index: commit }
  }

  /**
   * Returns true if this replica has stored a recently committed entry. The entry must have been committed after the
   * leader sent its first append message to this replica. `committed` is the last local entry that is both committed
   * and durable.
   */
  isCaughtUp(committed: RaftLogPosition): boolean {
    return committed.term === this.#firstCommit?.term && committed.index > this.#firstCommit.index
  }

  /**
   * Returns true if all other voters have reported their log ends. Always returns false if this replica's own log does
   * not list it as a voter. It then cannot know the current voter set and must wait for a leader.
   */
  hasPolled(voters: readonly ReplicaId[], now: number): boolean {
    if (!voters.includes(this.#id)) return false
    if (voters.length === 1) return !this.#hasUnknownVoters && now >= this.#soleVoterWaitsUntil
    return voters.every((voter) => voter === this.#id || this.#reported.has(voter))
  }
}
