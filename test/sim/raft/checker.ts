// Checks the Raft invariants with a global view of every disk, message and replica state. The checker tracks the
// committed log independently and throws at the first event that violates an invariant:
//
//   R1   Each term has at most one leader.
//   R2   The term and the commit index never decrease, and a replica votes at most once per term.
//   R3   Logs that have an entry with the same index and term are identical up to that entry.
//   R4   A leader has all entries that were committed in earlier terms.
//   R5   Committed entries are never truncated.
//   R6   A committed entry is durable on a majority of the current voters. A replica acknowledges only durable entries.
//   R7   Every replica applies only committed entries, in the same order.
//   R8   At most one membership change is uncommitted, and consecutive voter sets differ by one voter.
//   R9   Snapshots contain only committed state, and there is no gap between a snapshot and the log.
//   R10  A read sees every write that was acknowledged before the read began.

import {
  voterSetDistance,
  type RaftEntry,
  lastIndexOf,
  majorityQuorumSize,
  type RaftMessage,
  type ReplicaId,
} from '../../../src/core/cluster/raft/index.ts'
import type { SimRaftLog } from './log-image.ts'
import type { SimRaftReplica } from './sim-replica.ts'

export class RaftInvariantError extends Error {}

function throwViolation(rule: string, what: string): never {
  throw new RaftInvariantError(`${rule}: ${what}`)
}

export class RaftInvariantChecker {
  /** The highest index that any replica has committed. `#chains` has the chain hash at each index up to it. */
  committed = 0
  ackedIndex = 0
  readonly #chains: number[] = [0]
  /** Each advance of the commit index and the term in which it happened, in order. */
  readonly #commits: { readonly term: number; readonly index: number }[] = []
  readonly #leaders = new Map<number, ReplicaId>()
  readonly #votes = new Map<string, ReplicaId>()
  readonly #chainOf = new Map<number, number>()
  /**
   * Copies of durable logs that were later wiped, corrupted or rolled back. Their acknowledgements still count for R6.
   */
  readonly #ghosts = new Map<ReplicaId, SimRaftLog[]>()
  /** The highest term that each replica has sent in a message. */
  readonly #shown = new Map<ReplicaId, number>()
  /** The voters as of the newest committed entry. */
  committedVoters: readonly ReplicaId[]
  /** Every voter set that was ever appended to a log, keyed by term and index. */
  readonly #sets = new Map<number, readonly ReplicaId[]>()
  readonly #replicaOf: (id: ReplicaId) => SimRaftReplica | undefined

  constructor(voters: readonly ReplicaId[], replicaOf: (id: ReplicaId) => SimRaftReplica | undefined) {
    this.committedVoters = voters
    this.#replicaOf = replicaOf
  }

  ghost(id: ReplicaId, durable: SimRaftLog): void {
    this.#ghosts.set(id, [...(this.#ghosts.get(id) ?? []), durable])
  }

  /**
   * Call before the folder of `id` is rolled back. Its term may then decrease, but it must still never vote twice in a
   * term. The exception is its vote for itself in a term that no other replica has stored, and that it has not led.
   * Nothing can tell it of that term, and only the ballot that it has lost had counted the vote.
   */
  onRollback(id: ReplicaId, durable: SimRaftLog): void {
    this.ghost(id, durable)
    const others = [...this.#shown.keys()].filter((other) => other !== id)
    const knownTerm = Math.max(0, ...others.map((other) => this.#replicaOf(other)?.disk.vote.term ?? 0))
    for (let term = knownTerm + 1; term <= (this.#shown.get(id) ?? 0); term++)
      if (this.#votes.get(`${term} ${id}`) === id && !this.#leaders.has(term)) this.#votes.delete(`${term} ${id}`)
    this.#shown.delete(id)
  }

  /** Checks R5 before `entries` are written to the log of `replica`. */
  onAppend(replica: SimRaftReplica, entries: readonly RaftEntry[]): void {
    const log = replica.disk.written
    const from = entries[0].index
    for (let index = from; index <= Math.min(log.lastIndex, this.committed); index++)
      if (log.chain(index) === this.#chains[index] && this.#chains[index] !== undefined)
        throwViolation('R5', `${replica.id} truncated the committed entry at index ${index}`)
  }

  /** Checks R3 and R8 after `entries` have been written to the log of `replica`. */
  onAppended(replica: SimRaftReplica, entries: readonly RaftEntry[]): void {
    const log = replica.disk.written
    for (const entry of entries) {
      const key = termIndexKey(entry.term, entry.index)
      const chain = log.chain(entry.index)!
      const known = this.#chainOf.get(key)
      if (known === undefined) this.#chainOf.set(key, chain)
      else if (known !== chain)
        throwViolation(
          'R3',
          `two logs contain index ${entry.index} with term ${entry.term}, but differ up to that entry`,
        )
      if (entry.body.kind === 'voters') {
        this.#sets.set(key, entry.body.voters)
        this.#checkSets(replica, log, lastIndexOf(entry))
      }
    }
  }

  onSend(replica: SimRaftReplica, message: RaftMessage): void {
    const { term, from } = message
    if (message.kind === 'pre-vote' || message.kind === 'pre-vote-reply') return
    if (term < (this.#shown.get(from) ?? 0))
      throwViolation('R2', `${from} sent term ${term} after term ${this.#shown.get(from)}`)
    this.#shown.set(from, Math.max(term, this.#shown.get(from) ?? 0))
    switch (message.kind) {
      case 'vote-reply':
        if (message.granted) this.#noteVote(term, from, message.to)
        return
      case 'vote':
        return this.#noteVote(term, from, from)
      case 'append-reply':
        if (replica.disk.durable.lastIndex < message.matchIndex)
          throwViolation(
            'R6',
            `${from} acknowledged index ${message.matchIndex}, but its log is durable only up to ${replica.disk.durable.lastIndex}`,
          )
        return
      default:
    }
  }

  /** Checks the state of a replica after each event that affected it. */
  after(replica: SimRaftReplica): void {
    const { raft } = replica
    if (raft === null) return
    if (raft.term < (this.#shown.get(replica.id) ?? 0))
      throwViolation('R2', `the term of ${replica.id} decreased to ${raft.term}`)
    this.noteCommit(replica)
    if (raft.role === 'leader') this.#noteLeader(replica, raft.term)
  }

  noteCommit(replica: SimRaftReplica): void {
    const raft = replica.raft!
    const { commitIndex } = raft
    if (commitIndex === replica.commitSeen) return
    if (commitIndex < replica.commitSeen)
      throwViolation('R2', `the commit index of ${replica.id} decreased to ${commitIndex}`)
    const log = replica.disk.written
    // The entries are accepted, but their write waits for a vote to be persisted. Check again after the write.
    if (log.lastIndex < commitIndex || log.term(commitIndex) !== raft.termOf(commitIndex)) return
    const chain = log.chain(commitIndex)
    if (chain === null)
      throwViolation(
        'R9',
        `${replica.id} committed index ${commitIndex}, but has neither that entry nor a snapshot that covers it`,
      )
    replica.commitSeen = commitIndex
    if (commitIndex <= this.committed) {
      if (chain !== this.#chains[commitIndex])
        throwViolation('R7', `${replica.id} committed a different entry at index ${commitIndex}`)
      return
    }
    if (raft.role === 'leader' && log.term(commitIndex) !== raft.term)
      throwViolation(
        'R4',
        `${replica.id} committed index ${commitIndex}, an entry of an earlier term, by counting replicas`,
      )
    this.#checkMajority(raft.voters, commitIndex, chain)
    for (let index = this.committed + 1; index <= commitIndex; index++) {
      this.#chains.push(log.chain(index)!)
      const set = this.#sets.get(termIndexKey(log.term(index)!, index))
      if (set !== undefined) this.committedVoters = set
    }
    this.#commits.push({ term: raft.term, index: commitIndex })
    this.committed = commitIndex
  }

  onApply(replica: SimRaftReplica, index: number, chain: number): void {
    this.noteCommit(replica)
    if (index > this.committed) throwViolation('R7', `${replica.id} applied the uncommitted index ${index}`)
    if (this.#chains[index] !== chain)
      throwViolation('R7', `${replica.id} applied different entries up to index ${index}`)
  }

  onSnapshot(replica: SimRaftReplica): void {
    const { snapshot, firstIndex } = replica.disk.written
    if (snapshot === null) return
    const { index } = snapshot.head
    if (index > this.committed) throwViolation('R9', `${replica.id} has a snapshot at the uncommitted index ${index}`)
    if (firstIndex > index + 1) throwViolation('R9', `${replica.id} has a gap between its snapshot and its log`)
    if (snapshot.chain !== this.#chains[index])
      throwViolation('R9', `the snapshot of ${replica.id} at index ${index} differs from the committed state`)
  }

  onRead(replica: SimRaftReplica, mustSee: number): void {
    if (replica.appliedIndex < mustSee)
      throwViolation(
        'R10',
        `${replica.id} served a read at index ${replica.appliedIndex}, but index ${mustSee} was acknowledged before the read began`,
      )
  }

  onAcknowledged(index: number): void {
    if (index > this.committed) throwViolation('R7', `index ${index} was acknowledged before it was committed`)
    this.ackedIndex = Math.max(this.ackedIndex, index)
  }

  get elections(): number {
    return this.#leaders.size
  }

  #noteLeader(replica: SimRaftReplica, term: number): void {
    const known = this.#leaders.get(term)
    if (known === replica.id) return
    if (known !== undefined) throwViolation('R1', `${known} and ${replica.id} both lead term ${term}`)
    this.#leaders.set(term, replica.id)
    let before = 0
    for (const commit of this.#commits) if (commit.term < term) before = Math.max(before, commit.index)
    if (replica.disk.written.chain(before) !== this.#chains[before])
      throwViolation('R4', `${replica.id} leads term ${term} without the committed entry at ${before}`)
  }

  #noteVote(term: number, voter: ReplicaId, candidate: ReplicaId): void {
    const key = `${term} ${voter}`
    const known = this.#votes.get(key)
    if (known !== undefined && known !== candidate)
      throwViolation('R2', `${voter} votes in term ${term} for ${known} and for ${candidate}`)
    this.#votes.set(key, candidate)
  }

  #checkMajority(voters: readonly ReplicaId[], index: number, chain: number): void {
    const holds = (log: SimRaftLog | undefined) => log?.chain(index) === chain
    const holders = voters.filter(
      (voter) => holds(this.#replicaOf(voter)?.disk.durable) || this.#ghosts.get(voter)?.some(holds),
    )
    if (holders.length < majorityQuorumSize(voters.length))
      throwViolation(
        'R6',
        `index ${index} is committed, but is durable only on ${holders.join(' ')} of the voters ${voters.join(' ')}`,
      )
  }

  /** Checks R8 for the membership entries of one log. */
  #checkSets(replica: SimRaftReplica, log: SimRaftLog, last: number): void {
    let before = log.snapshot?.head.voters ?? null
    let uncommitted = 0
    for (let index = Math.max(log.firstIndex, (log.snapshot?.head.index ?? 0) + 1); index <= last; index++) {
      const set = this.#sets.get(termIndexKey(log.term(index)!, index))
      if (set === undefined) continue
      if (before !== null && voterSetDistance(before, set) > 1)
        throwViolation('R8', `${replica.id} changes two voters at once`)
      before = set
      if (log.chain(index) !== this.#chains[index]) uncommitted++
    }
    if (uncommitted > 1)
      throwViolation('R8', `${replica.id} has ${uncommitted} uncommitted membership changes in its log`)
  }
}

function termIndexKey(term: number, index: number): number {
  return term * 0x100_0000 + index
}
