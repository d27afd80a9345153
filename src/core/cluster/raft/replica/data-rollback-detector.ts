// Restricts a replica whose data folder may have been rolled back. It may have lost entries that it acknowledged and
// votes that it cast, so a majority that includes it proves nothing. The replica abstains: it neither votes nor
// campaigns, and its replies neither commit an entry nor confirm a read. It stops abstaining in one of two ways:
//
// - Caught up: a leader committed a new entry without this replica, and this replica has stored the log through that
//   entry.
// - All polled: every other voter has reported its log end in a pre-vote. Each committed entry is in one of those logs,
//   so the replica may support any candidate whose log reaches the most up-to-date one. This lets a cluster start if
//   several of its folders were copied or restored together. Voters may have been added since the copy, so the poll
//   includes those of the most up-to-date log whose pre-vote lists them.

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

/** The contents of a pre-vote. `term` is the sender's current term. */
interface LogReport {
  readonly end: RaftLogPosition
  readonly term: number
  readonly voters?: readonly ReplicaId[] | undefined
}

export class DataRollbackDetector {
  readonly evidence: RollbackEvidence
  /** The most up-to-date log end among the polled voters. */
  bestReportedEnd: RaftLogPosition = { index: 0, term: 0 }
  /** The highest term among the polled voters. The replica may have voted in any term up to this one. */
  termMax = 0
  /** True once every other voter has reported. */
  isPolled = false
  readonly #id: ReplicaId
  readonly #reports = new Map<ReplicaId, LogReport>()
  /**
   * If the local log lists this replica as the only voter, the replica waits until this tick for messages from other
   * voters. Those voters may have been added after its data folder was copied.
   */
  #soleVoterWaitsUntil: number
  #hasUnknownVoters: boolean
  /** The term and commit index from the first append message that the current leader sent to this replica. */
  #firstCommit: RaftLogPosition | null = null

  constructor(id: ReplicaId, evidence: RollbackEvidence, soleVoterWaitsUntil: number) {
    this.#id = id
    this.evidence = evidence
    this.#soleVoterWaitsUntil = soleVoterWaitsUntil
    this.#hasUnknownVoters = evidence !== 'copied-folder'
  }

  /** Records the report of a replica, which may be a voter that the local log does not list. */
  report(replica: ReplicaId, report: LogReport): void {
    const known = this.#reports.get(replica)
    // Messages can be reordered.
    const newest = known !== undefined && isPositionBefore(report.end, known.end) ? known : report
    this.#reports.set(replica, { ...newest, term: Math.max(report.term, known?.term ?? 0) })
  }

  /**
   * Returns the local voters and those of the most up-to-date log. A local voter counts even if that log has removed it,
   * because the removal may not have been committed.
   */
  knownVoters(local: RaftLogPosition, localVoters: readonly ReplicaId[]): readonly ReplicaId[] {
    let newest = { end: local, voters: localVoters }
    for (const { end, voters } of this.#reports.values())
      if (voters !== undefined && isPositionBefore(newest.end, end)) newest = { end, voters }
    return [...new Set([...localVoters, ...newest.voters])]
  }

  /** Makes a sole voter wait until `tick` for other voters. */
  postponeSoleVoter(tick: number): void {
    this.#soleVoterWaitsUntil = tick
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
   * Ends the poll and returns true if all other voters have reported their log ends. Always returns false if this replica
   * is not among the voters. It must then wait for a leader.
   */
  finishPoll(voters: readonly ReplicaId[], now: number): boolean {
    if (!voters.includes(this.#id)) return false
    if (voters.length === 1 && (this.#hasUnknownVoters || now < this.#soleVoterWaitsUntil)) return false
    const reports = voters.filter((voter) => voter !== this.#id).map((voter) => this.#reports.get(voter))
    if (!reports.every((report) => report !== undefined)) return false
    for (const { end, term } of reports) {
      if (isPositionBefore(this.bestReportedEnd, end)) this.bestReportedEnd = end
      this.termMax = Math.max(this.termMax, term)
    }
    this.isPolled = true
    return true
  }
}
