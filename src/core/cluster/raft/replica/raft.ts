// Raft as a pure state machine: it takes messages, ticks and requests, and produces a `RaftReady`. It uses no I/O,
// clock or promises.
//
//             timeout                     pre-vote won               vote won
//   follower ─────────► pre-candidate ──────────────────► candidate ──────────► leader
//                       (same term)                       (term + 1)
//
// A replica returns to follower if it sees a leader or a newer term, or loses a campaign. A leader also steps down if
// it loses contact with a majority or is removed from the voters.
//
// The design follows Ongaro's thesis, with pre-vote, check-quorum, single-server membership changes and ReadIndex.
// ready.ts defines the driver's contract, and raft-leader-state.ts contains the leader's state. Non-voters (observers) receive
// the same appends, capped at the commit index. A replica that may not campaign requests the log instead.

import { assert, isBugInjected, unreachable } from '../../../foundation/base/index.ts'
import type { Random } from '../../../foundation/ports/index.ts'
import type { ReplicaId } from '../replica-id.ts'
import { isPositionBefore, type RaftLogPosition, type RaftStorage, type VoteState } from '../driver/storage.ts'
import type { RaftEntry } from '../log/entry.ts'
import { RaftLog } from '../raft-log.ts'
import type { RaftMessage, RaftMessageBody, RaftMessageOf } from '../messages/message.ts'
import {
  type MembershipChangeRefusal,
  type LeaderRefusal,
  RaftLeaderState,
  type ProposedEntry,
  type ProposeRefusal,
  type TransferRefusal,
} from './raft-leader-state.ts'
import type { MembershipChange } from '../membership.ts'
import { checkRaftOptions, type RaftOptions } from './options.ts'
import type { FollowerProgress } from './progress.ts'
import { VoteTracker, type ElectionResult } from './vote-tracker.ts'
import type { RaftReady, RaftRole, RaftSoftState } from '../ready.ts'
import { type RollbackEvidence, DataRollbackDetector } from './data-rollback-detector.ts'

/** Returned by a replica that is not the leader. `leader` is the current leader, if it is known. */
export interface NotLeaderRefusal {
  readonly kind: 'not-leader'
  readonly leader: ReplicaId | null
}

export interface RaftDependencies {
  readonly id: ReplicaId
  readonly storage: RaftStorage
  readonly options: RaftOptions
  readonly random: Random
  /**
   * Set if this replica lost acknowledged entries because synced data was corrupt. The value is at least the position
   * at which the log ended before the loss. The replica neither votes nor campaigns until it has all committed entries
   * up to that position.
   */
  readonly abstainUntil?: RaftLogPosition | null
}

type State =
  | { readonly role: 'follower' }
  | {
      readonly role: 'pre-candidate'
      readonly ballot: VoteTracker<ReplicaId>
      /** This replica's undecided election in the current term. The votes of slow voters can still win it. */
      readonly election: VoteTracker<ReplicaId> | null
    }
  | { readonly role: 'candidate'; readonly ballot: VoteTracker<ReplicaId>; readonly transfer: boolean }
  | { readonly role: 'leader'; readonly leadership: RaftLeaderState }

/**
 * Maximum amount by which a message's term may exceed the local term. Terms have 32 bits, and exhausting them would
 * stop the cluster.
 */
const TERM_JUMP_MAX = 1_000_000

/**
 * Maximum random delay before a follower campaigns after its leader's process has exited. The jitter avoids split
 * votes.
 */
const LEADER_EXIT_JITTER_TICKS = 2

/** Maximum number of messages that wait for a vote to be saved. On a hung disk, they would accumulate forever. */
const HELD_MESSAGES_MAX = 1_000

/** The time allowed for an election grows to at most this many times `electionTicks`, plus the random part. */
const ELECTION_TIMEOUT_FACTOR_MAX = 64

const FOLLOWER: State = { role: 'follower' }

export class Raft {
  readonly id: ReplicaId
  readonly #options: RaftOptions
  readonly #random: Random
  readonly #log: RaftLog
  #state: State = FOLLOWER
  #leader: ReplicaId | null = null
  #vote: VoteState
  #savedVote: VoteState
  #savingVote: VoteState | null = null
  #abstainUntil: RaftLogPosition | null
  /** Set while the data folder may have been rolled back. */
  #rollback: DataRollbackDetector | null = null
  #outbox: RaftMessage[] = []
  #softState: RaftSoftState
  #droppedReads: number[] = []
  #readIds = 0
  #now = 0
  /** The tick at which this replica last received a leader's message, granted a vote or started a campaign. */
  #electionTimerStart = 0
  #randomizedElectionTimeout = 0
  /** The number of terms that this replica has entered since it last knew a leader. */
  #leaderlessTerms = 0
  /** The tick at which this replica entered the first of those terms. */
  #leaderlessSince = 0
  #voteSaveStart = 0
  /**
   * The last index known to match the current leader's log. `#ackDue` is true until this replica has acknowledged that
   * index to the leader.
   */
  #matchedIndex = 0
  #ackDue = false
  /** Non-voters from which this replica can also request the log. */
  #contacts = new Set<ReplicaId>()
  #hintTaken = false

  constructor(dependencies: RaftDependencies) {
    checkRaftOptions(dependencies.options)
    this.id = dependencies.id
    this.#options = dependencies.options
    this.#random = dependencies.random
    this.#log = new RaftLog(dependencies.storage)
    this.#vote = this.#savedVote = dependencies.storage.vote()
    this.#abstainUntil = dependencies.abstainUntil ?? null
    assert(this.#vote.term >= this.#log.lastTerm, 'the state file is older than the log')
    this.#softState = this.#currentSoftState()
    this.#resetElectionTimeout()
  }

  get role(): RaftRole {
    return this.#state.role
  }

  get term(): number {
    return this.#vote.term
  }

  get votedFor(): ReplicaId | null {
    return this.#vote.votedFor
  }

  get leader(): ReplicaId | null {
    return this.#leader
  }

  get commitIndex(): number {
    return this.#log.commit
  }

  get appliedIndex(): number {
    return this.#log.applied
  }

  get durableIndex(): number {
    return this.#log.durable
  }

  get lastIndex(): number {
    return this.#log.lastIndex
  }

  get voters(): readonly ReplicaId[] {
    return this.#log.members.current.voters
  }

  /** The index of the current voter set. The set is uncommitted if this exceeds `commitIndex`. */
  get votersIndex(): number {
    return this.#log.members.current.index
  }

  /** Whether this replica may have lost acknowledged entries and has not recovered them yet. */
  get abstaining(): boolean {
    return this.#abstainUntil !== null || this.#rollback?.isPolled === false
  }

  /** The evidence that the data folder was rolled back. Null if there is none or the replica has caught up. */
  get rollbackEvidence(): RollbackEvidence | null {
    return this.#rollback?.evidence ?? null
  }

  /** The last entry that is both committed and durable here. */
  get committedPosition(): RaftLogPosition {
    const index = Math.min(this.#log.commit, this.#log.durable)
    return { index, term: this.#log.term(index) ?? 0 }
  }

  /**
   * Whether this replica is a leader that has committed an entry of its term, and can therefore serve reads and change
   * the membership.
   */
  get established(): boolean {
    return this.#state.role === 'leader' && this.#state.leadership.established
  }

  get transferee(): ReplicaId | null {
    return this.#state.role === 'leader' ? this.#state.leadership.transferee : null
  }

  /** Returns a follower's progress, or null if the follower is unknown or this replica is not the leader. */
  progressOf(replica: ReplicaId): Readonly<FollowerProgress> | null {
    return (this.#state.role === 'leader' ? this.#state.leadership.progressOf(replica) : undefined) ?? null
  }

  termOf(index: number): number | null {
    return this.#log.term(index)
  }

  get firstIndex(): number {
    return this.#log.firstIndex
  }

  /**
   * Returns complete log entries, including those that are not durable yet. Returns null if the storage cannot provide
   * them synchronously.
   */
  entries(from: number, upTo: number, bytesMax: number): readonly RaftEntry[] | null {
    return this.#log.entries(from, upTo, bytesMax)
  }

  /** The voters to write into a snapshot that ends at `index`. */
  votersAt(index: number): readonly ReplicaId[] {
    return this.#log.members.at(index).voters
  }

  // Requests

  /**
   * Appends one entry that occupies `count` log indices. The proposal has committed if a later `RaftReady` contains the
   * entry's index with the same term.
   */
  propose(bytes: Uint8Array, count = 1): ProposedEntry | ProposeRefusal | NotLeaderRefusal {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.propose(bytes, count)
  }

  /** Starts a linearizable read. Its id appears in `reads` or `droppedReads` of a later `RaftReady`. */
  readIndex():
    | { readonly kind: 'reading'; readonly id: number }
    | Extract<LeaderRefusal, { kind: 'not-ready' }>
    | NotLeaderRefusal {
    if (this.#state.role !== 'leader') return this.#notLeader()
    const id = ++this.#readIds
    const read = this.#state.leadership.read(id)
    return read.kind === 'reading' ? { kind: 'reading', id } : read
  }

  changeMembership(change: MembershipChange): ProposedEntry | MembershipChangeRefusal | NotLeaderRefusal {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.change(change)
  }

  transfer(to: ReplicaId): { readonly kind: 'started' } | TransferRefusal | NotLeaderRefusal {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.transfer(to)
  }

  /**
   * Starts a campaign, unless this replica is the leader or may not campaign. A sole voter becomes leader once its vote
   * is saved.
   */
  campaign(): void {
    if (this.#state.role !== 'leader' && this.#mayCampaign()) this.#becomePreCandidate()
  }

  /**
   * Reports that the data folder may have been rolled back. The restrictions of `DataRollbackDetector` then apply until
   * this replica has caught up. A leader steps down.
   */
  suspectRollback(evidence: RollbackEvidence): void {
    if (NARU_INJECT_BUGS && isBugInjected('trust-rolled-back')) return
    if (this.#rollback !== null) {
      if (evidence !== 'copied-folder') this.#rollback.noteUnknownVoter()
      return
    }
    this.#rollback = new DataRollbackDetector(this.id, evidence, this.#now + this.#options.copiedSoleVoterTicks)
    if (this.#state.role !== 'follower') this.#becomeFollower(this.term, null)
  }

  /** Restarts the time for which the sole voter of a copied data folder waits for other voters. */
  awaitOtherVoters(): void {
    this.#rollback?.postponeSoleVoter(this.#now + this.#options.copiedSoleVoterTicks)
  }

  /** Adds non-voters that may know the leader. The broker learns of them from `--join` and from peer handshakes. */
  contact(replicas: readonly ReplicaId[]): void {
    for (const replica of replicas) if (replica !== this.id) this.#contacts.add(replica)
  }

  /** On a leader, starts sending the committed log to `replica` without waiting for its request. */
  observe(replica: ReplicaId): void {
    if (this.#state.role !== 'leader' || this.#state.leadership.progressOf(replica) !== undefined) return
    this.#state.leadership.observe(replica, this.#log.lastIndex, false)
  }

  /** Reports that the connection to `replica` broke, so in-flight messages may be lost. */
  unreachable(replica: ReplicaId): void {
    if (this.#state.role === 'leader') this.#state.leadership.onUnreachable(replica)
  }

  /**
   * Reports that the process of `replica` has exited. If it was the leader, this replica starts granting votes and
   * campaigns soon.
   */
  reportProcessExit(replica: ReplicaId): void {
    if (this.#state.role === 'leader' || this.#leader !== replica) return
    this.#becomeFollower(this.term, null)
    this.#randomizedElectionTimeout = this.#random.u32() % (LEADER_EXIT_JITTER_TICKS + 1)
  }

  snapshotReport(replica: ReplicaId, report: 'progressing' | 'failed'): void {
    if (this.#state.role === 'leader') this.#state.leadership.onSnapshotReport(replica, report)
  }

  /** Reports that the storage has a new snapshot at `index` and may have trimmed the log below it. */
  onSnapshotCreated(index: number): void {
    assert(index <= this.#log.applied, 'a snapshot of what is not applied')
    this.#log.members.forgetBefore(index)
  }

  /**
   * Checks whether a correct replica could have sent this message. Returns null if so, and otherwise the reason why the
   * message is invalid. The driver must call this before `step`, which assumes valid input. A peer's corrupt term or
   * log must not crash this replica.
   */
  validateMessage(message: RaftMessage): string | null {
    const { kind, term, from } = message
    // Reject a term that is too far ahead to be explained by missed elections. A new replica (term 0) accepts any term.
    if (this.term > 0 && term > this.term + TERM_JUMP_MAX) return 'the term is out of range'
    const isOfLeader = kind === 'append' || kind === 'heartbeat' || kind === 'install'
    if (isOfLeader && term === this.term && this.#leader !== null && this.#leader !== from)
      return 'two leaders in one term'
    switch (kind) {
      case 'append-reply': {
        // Only a leader checks this. A former leader that lost its last writes may get acknowledgements for entries
        // that it no longer has.
        const isCurrentResponse = this.#state.role === 'leader' && term === this.term
        return isCurrentResponse && message.matchIndex > this.#log.lastIndex
          ? 'the response acknowledges entries that were never sent'
          : null
      }
      case 'append':
        if (term >= this.term && this.#contradictsCommitted(message))
          return "the leader's log lacks committed entries, so its data folder or that of a voter was rolled back"
        // Skip the check if the append does not match the log or starts below the commit index, because its entries
        // will be ignored.
        if (message.prevIndex < this.#log.commit || !this.#log.matches(message.prevIndex, message.prevTerm)) return null
        return this.#log.members.validateChanges(message.prevIndex, message.entries)
      case 'install':
        return message.head.index < 1 || message.head.voters.length === 0 ? 'the snapshot has no voters' : null
      default:
        return null
    }
  }

  #contradictsCommitted({ prevIndex, prevTerm, entries }: RaftMessageOf<'append'>): boolean {
    const contradicts = ({ index, term }: RaftLogPosition): boolean =>
      index <= this.#log.commit && (this.#log.term(index) ?? term) !== term
    return contradicts({ index: prevIndex, term: prevTerm }) || entries.some(contradicts)
  }

  // Driver reports

  voteSaved(): void {
    const saved = this.#savingVote
    assert(saved !== null, 'no vote was being saved')
    this.#savingVote = null
    if (this.#leaderlessTerms === 0) this.#leaderlessSince = this.#now
    if (this.#leader === null && saved.term > this.#savedVote.term) this.#leaderlessTerms++
    this.#savedVote = saved
    if (this.#leader === null) this.#awaitElectionResult()
    if (this.#state.role === 'candidate' && saved.term === this.term && saved.votedFor === this.id)
      this.#onVoteCounted(this.#state.ballot.record(this.id, true))
  }

  stored(seq: number): void {
    this.#log.stored(seq)
    if (this.#state.role === 'leader') this.#runLeaderAction(this.#state.leadership, (it) => it.onStored())
    else if (this.#ackDue) this.#acknowledge()
  }

  applied(index: number): void {
    this.#log.appliedTo(index)
  }

  /** Returns the pending work, or null if there is none. */
  ready(): RaftReady | null {
    if (this.#abstainUntil !== null && this.#hasCommittedThrough(this.#abstainUntil)) this.#abstainUntil = null
    if (this.#rollback !== null) this.#endRollbackIfCaughtUp(this.#rollback)
    if (this.#state.role === 'leader') this.#state.leadership.flush()
    const vote = this.#voteToSave()
    // Delay messages and log writes until the term and vote are durable. Otherwise a crash could lose the vote after a
    // message was sent or a write was stored.
    const settled = this.#vote === this.#savedVote
    const ready: RaftReady = {
      softState: this.#takeSoftStateChange(),
      vote,
      writes: settled ? this.#log.takeWrites() : [],
      messages: settled ? this.#outbox.splice(0) : [],
      restore: this.#log.takeRestore(),
      committed: this.#log.takeCommitted(this.#applyLimit(), this.#options.applyBytesMax),
      reads: this.#state.role === 'leader' ? this.#state.leadership.takeReads() : [],
      droppedReads: this.#droppedReads.splice(0),
    }
    return isIdle(ready) ? null : ready
  }

  // Time

  tick(): void {
    this.#now++
    if (this.#state.role === 'leader') {
      if (!this.#state.leadership.tick(this.#now)) this.#becomeFollower(this.term, null)
      return
    }
    if (this.#now - this.#electionTimerStart < this.#randomizedElectionTimeout) return
    // The messages of an election are held until the vote is saved, so nobody can have responded yet.
    if (this.#leader === null && this.#vote !== this.#savedVote) return
    const lost = this.#leader === null
    this.#electionTimerStart = this.#now
    this.#hintTaken = false
    this.#leader = null
    this.#checkPoll()
    if (this.#mayCampaign()) this.#becomePreCandidate()
    else {
      this.#resetElectionTimeout()
      // These pre-votes only report the end of this replica's log. Other voters whose data was rolled back need that
      // information before they can vote. The replies are not counted.
      if (this.#rollback !== null && this.voters.includes(this.id)) this.#sendPreVotes()
    }
    // If a voter's campaigns keep failing, it may have been removed from the voter set without being notified.
    if (lost || !this.#mayCampaign()) this.#requestLog()
  }

  // Messages

  step(message: RaftMessage): void {
    if (message.to !== this.id) return
    switch (message.kind) {
      case 'witness':
        if (!this.#stores(message.seen)) this.suspectRollback('witness')
        return
      case 'pre-vote':
        return this.#onPreVote(message)
      case 'pre-vote-reply':
        return this.#onPreVoteReply(message)
      case 'vote':
        // Ignore the candidate while the leader is alive. The candidate has merely lost contact with that leader.
        if (message.term > this.term && this.#leaderIsAlive() && !message.transfer) return
        break
      default:
    }
    if (message.term > this.term) this.#becomeFollower(message.term, null)
    if (message.term < this.term) return this.#onOlderTerm(message)
    switch (message.kind) {
      case 'vote':
        return this.#onVote(message)
      case 'vote-reply':
        if (this.#election !== null) this.#onVoteCounted(this.#election.record(message.from, message.granted))
        return
      case 'append':
        this.#acceptLeader(message.from)
        return this.#onAppend(message)
      case 'heartbeat':
        this.#acceptLeader(message.from)
        return this.#onHeartbeat(message)
      case 'install':
        if (this.#state.role === 'leader') return
        this.#acceptLeader(message.from)
        return this.#onInstall(message)
      case 'append-reply':
        return this.#asLeader((it) => it.onAppendReply(message))
      case 'append-refused':
        return this.#asLeader((it) => it.onAppendRefused(message))
      case 'heartbeat-reply':
        return this.#asLeader((it) => it.onHeartbeatReply(message))
      case 'timeout-now':
        if (this.#state.role !== 'leader' && this.#mayCampaign()) this.#becomeCandidate(true)
        return
      case 'follow':
        return this.#onFollow(message)
      case 'leader-hint':
        return this.#onLeaderHint(message)
      case 'newer-term':
        return
      default:
        unreachable(message)
    }
  }

  #onOlderTerm(message: RaftMessage): void {
    switch (message.kind) {
      // Notify a stale leader of the newer term. Otherwise this replica would be stuck, rejecting appends
      // but unable to win a campaign.
      case 'append':
      case 'heartbeat':
      case 'install':
        return this.#send(message.from, { kind: 'newer-term' })
      case 'vote':
        return this.#send(message.from, { kind: 'vote-reply', granted: false })
      case 'follow':
        return this.#onFollow(message)
      default: // Ignore stale responses.
    }
  }

  // Elections

  /** The votes of this replica's undecided election in the current term, if it has one. */
  get #election(): VoteTracker<ReplicaId> | null {
    if (this.#state.role === 'candidate') return this.#state.ballot
    return this.#state.role === 'pre-candidate' ? this.#state.election : null
  }

  /**
   * Restarts the election timer after a vote was saved. Other voters must save theirs too, so the timeout allows for
   * disks as slow as the local one, and doubles with each term that has produced no leader. Other candidates can start
   * terms in quick succession, so it grows by no more than the time that those terms have taken.
   */
  #awaitElectionResult(): void {
    const { electionTicks } = this.#options
    const saveTicks = this.#now - this.#voteSaveStart
    const doubled = electionTicks * 2 ** Math.max(this.#leaderlessTerms - 1, 0)
    const backoff = Math.min(doubled, electionTicks + this.#now - this.#leaderlessSince)
    const ticks = Math.max(backoff, Math.ceil(1.5 * saveTicks))
    this.#electionTimerStart = this.#now
    if (ticks > electionTicks) this.#resetElectionTimeout(Math.min(ticks, electionTicks * ELECTION_TIMEOUT_FACTOR_MAX))
  }

  #onPreVote(message: RaftMessageOf<'pre-vote'>): void {
    this.#notePoll(message)
    const granted =
      message.term > this.term &&
      !this.#leaderIsAlive() &&
      this.#maySupport(message) &&
      this.#log.isUpToDate(message.lastIndex, message.lastTerm)
    this.#send(message.from, { kind: 'pre-vote-reply', granted }, granted ? message.term : this.term)
    // The sender is not a voter: it has missed its removal, or it is lagging after being added. Send it the log, from
    // which it learns the current voter set.
    if (this.#state.role === 'leader' && !this.voters.includes(message.from))
      this.#state.leadership.observe(message.from, message.lastIndex, false)
  }

  #onPreVoteReply(message: RaftMessageOf<'pre-vote-reply'>): void {
    if (!message.granted && message.term > this.term) return this.#becomeFollower(message.term, null)
    if (this.#state.role !== 'pre-candidate') return
    if (message.granted && message.term !== this.term + 1) return
    const tally = this.#state.ballot.record(message.from, message.granted)
    if (tally === 'won') this.#becomeCandidate(false)
    else if (tally === 'lost') this.#becomeFollower(this.term, null)
  }

  #onVote(message: RaftMessageOf<'vote'>): void {
    const free = this.votedFor === null && this.#leader === null
    const granted =
      (free || this.votedFor === message.from || (NARU_INJECT_BUGS && isBugInjected('vote-twice'))) &&
      this.#maySupport(message) &&
      this.#isCandidateUpToDate(message)
    if (granted) {
      if (this.votedFor !== message.from) this.#vote = { term: this.term, votedFor: message.from }
      this.#electionTimerStart = this.#now
    }
    this.#send(message.from, { kind: 'vote-reply', granted })
  }

  #isCandidateUpToDate({ lastIndex, lastTerm }: RaftMessageOf<'pre-vote' | 'vote'>): boolean {
    return this.#log.isUpToDate(lastIndex, lastTerm) || (NARU_INJECT_BUGS && isBugInjected('vote-blindly'))
  }

  #onVoteCounted(tally: ElectionResult): void {
    if (tally === 'won') this.#becomeLeader()
    else if (tally === 'lost') this.#becomeFollower(this.term, null)
  }

  /**
   * A voter may still campaign while its removal is uncommitted. It may be the only voter whose log is recent enough to
   * win the election (thesis §4.2.2).
   */
  #mayCampaign(): boolean {
    if (!this.#maySupport(this.#log) || this.#log.installing) return false
    const { current, before } = this.#log.members
    return current.voters.includes(this.id) || (current.index > this.#log.commit && before.voters.includes(this.id))
  }

  /**
   * Whether this replica may vote for a candidate whose log ends at the given entry. The candidate may be this replica
   * itself.
   */
  #maySupport({ lastIndex, lastTerm }: { readonly lastIndex: number; readonly lastTerm: number }): boolean {
    if (this.abstaining) return false
    return (
      this.#rollback === null || !isPositionBefore({ index: lastIndex, term: lastTerm }, this.#rollback.bestReportedEnd)
    )
  }

  #leaderIsAlive(): boolean {
    if (this.#state.role === 'leader') return true // Guaranteed by check-quorum.
    return this.#leader !== null && this.#now - this.#electionTimerStart < this.#options.electionTicks
  }

  #becomeFollower(term: number, leader: ReplicaId | null): void {
    if (this.#state.role === 'leader') this.#droppedReads.push(...this.#state.leadership.dropReads())
    this.#state = FOLLOWER
    if (term > this.term) this.#vote = { term, votedFor: null }
    this.#leader = leader
    this.#resetMatch()
    this.#electionTimerStart = this.#now
    this.#resetElectionTimeout()
  }

  #becomePreCandidate(): void {
    const ballot = new VoteTracker(this.voters)
    this.#state = { role: 'pre-candidate', ballot, election: this.#election }
    this.#leader = null
    this.#resetMatch()
    this.#electionTimerStart = this.#now
    this.#resetElectionTimeout()
    this.#sendPreVotes()
    if (ballot.record(this.id, true) === 'won') this.#becomeCandidate(false)
  }

  #sendPreVotes(): void {
    const { lastIndex, lastTerm } = this.#log
    const { voters } = this
    for (const voter of this.#knownVoters)
      if (voter !== this.id) this.#send(voter, { kind: 'pre-vote', lastIndex, lastTerm, voters }, this.term + 1)
  }

  /** Starts an election. The replica's own vote counts only once it is saved. */
  #becomeCandidate(transfer: boolean): void {
    this.#vote = { term: this.term + 1, votedFor: this.id }
    this.#state = { role: 'candidate', ballot: new VoteTracker(this.voters), transfer }
    this.#leader = null
    this.#resetMatch()
    this.#electionTimerStart = this.#now
    this.#resetElectionTimeout()
    const { lastIndex, lastTerm } = this.#log
    for (const voter of this.voters)
      if (voter !== this.id) this.#send(voter, { kind: 'vote', lastIndex, lastTerm, transfer })
  }

  #becomeLeader(): void {
    const { id, term } = this
    const send = (to: ReplicaId, body: RaftMessageBody) => this.#send(to, body)
    const context = { id, term, log: this.#log, options: this.#options, send }
    this.#leader = this.id
    this.#leaderlessTerms = 0
    this.#state = { role: 'leader', leadership: new RaftLeaderState(context, this.#now) }
  }

  // Following

  #acceptLeader(leader: ReplicaId): void {
    assert(this.#state.role !== 'leader', 'two leaders in one term')
    assert(this.#leader === null || this.#leader === leader, 'two leaders in one term')
    if (this.#state.role !== 'follower' || this.#leader === null) this.#becomeFollower(this.term, leader)
    this.#electionTimerStart = this.#now
    this.#leaderlessTerms = 0
    this.#hintTaken = true
  }

  #onAppend(message: RaftMessageOf<'append'>): void {
    const { prevIndex, prevTerm, entries } = message
    this.#rollback?.noteAppend(message.term, message.commit)
    if (prevIndex < this.#log.commit) return this.#recordMatch(this.#log.commit) // Committed entries are final.
    const last = this.#log.reconcile(prevIndex, prevTerm, entries)
    if (last === null) {
      const hintIndex = Math.max(this.#log.findConflictByTerm(prevIndex, prevTerm), this.#log.commit)
      const hintTerm = this.#log.term(hintIndex) ?? 0
      return this.#send(message.from, { kind: 'append-refused', prevIndex, hintIndex, hintTerm })
    }
    this.#log.commitTo(Math.min(message.commit, last))
    this.#recordMatch(last)
  }

  #onHeartbeat(message: RaftMessageOf<'heartbeat'>): void {
    // `commit` can cover entries that this replica acknowledged before a restart. If its data folder was rolled back
    // since then, those entries may be missing or different. Therefore commit only the entries that this process has
    // matched against the leader's log.
    const { lastIndex } = this.#log
    if (message.commit > lastIndex && !this.abstaining) this.suspectRollback('leader')
    this.#log.commitTo(Math.min(message.commit, this.#matchedIndex))
    const { abstaining } = this
    // The leader assumes that this replica has certain entries, but this process has not verified them. Send `follow`,
    // so that the leader discards the earlier acknowledgement and compares the logs again. After `follow`, the leader
    // treats this replica as abstaining until its next heartbeat reply, so send that reply second.
    if (message.commit > this.#log.commit) this.#send(message.from, { kind: 'follow', lastIndex, mending: true })
    this.#send(message.from, { kind: 'heartbeat-reply', round: abstaining ? 0 : message.round, abstaining })
  }

  #onInstall({ head }: RaftMessageOf<'install'>): void {
    if (head.index <= this.#log.commit && !(NARU_INJECT_BUGS && isBugInjected('install-over-newer')))
      return this.#recordMatch(this.#log.commit)
    if (this.#log.matches(head.index, head.term) && head.index > this.#log.commit) this.#log.commitTo(head.index)
    else this.#log.restore(head)
    this.#recordMatch(head.index)
  }

  /** Records that the log matches the leader's up to `index`, and acknowledges it once it is durable. */
  #recordMatch(index: number): void {
    this.#matchedIndex = Math.max(this.#matchedIndex, index)
    this.#ackDue = true
    if (this.#log.durable >= index) this.#acknowledge()
  }

  #acknowledge(): void {
    if (this.#leader === null) return
    // An abstaining replica acknowledges only committed entries, so that no entry becomes committed because of its
    // acknowledgement.
    const matchIndex = Math.min(this.#matchedIndex, this.#log.durable, this.abstaining ? this.#log.commit : Infinity)
    this.#ackDue = matchIndex < this.#matchedIndex
    this.#send(this.#leader, { kind: 'append-reply', matchIndex })
  }

  #resetMatch(): void {
    this.#matchedIndex = 0
    this.#ackDue = false
  }

  /**
   * Whether the committed and durable part of the log reaches `position`. If it does, the log also contains all earlier
   * committed entries, because committed entries form a single sequence.
   */
  #hasCommittedThrough(position: RaftLogPosition): boolean {
    return !isPositionBefore(this.committedPosition, position)
  }

  // Rollback handling

  /** Whether the log or its snapshot contains the committed entry at `position`. */
  #stores({ index, term }: RaftLogPosition): boolean {
    return index <= this.#log.lastIndex && (this.#log.term(index) ?? term) === term
  }

  #notePoll({ from, term, lastIndex, lastTerm, voters }: RaftMessageOf<'pre-vote'>): void {
    const guard = this.#rollback
    if (guard === null || guard.isPolled) return
    const end = { index: lastIndex, term: lastTerm }
    guard.report(from, { end, term: term - 1, voters })
    if (!this.voters.includes(from) && isPositionBefore(this.#logEnd, end)) guard.noteUnknownVoter()
    this.#checkPoll()
  }

  get #logEnd(): RaftLogPosition {
    return { index: this.#log.lastIndex, term: this.#log.lastTerm }
  }

  /** Equals `voters`, unless the data folder was rolled back and another replica has reported further voters. */
  get #knownVoters(): readonly ReplicaId[] {
    return this.#rollback?.knownVoters(this.#logEnd, this.voters) ?? this.voters
  }

  #checkPoll(): void {
    const guard = this.#rollback
    if (guard === null || guard.isPolled || !guard.finishPoll(this.#knownVoters, this.#now)) return
    if (guard.termMax > this.term) this.#becomeFollower(guard.termMax, null)
    this.#forfeitVote()
  }

  #endRollbackIfCaughtUp(guard: DataRollbackDetector): void {
    const committed = this.committedPosition
    if (!(guard.isPolled ? !isPositionBefore(committed, guard.bestReportedEnd) : guard.isCaughtUp(committed))) return
    this.#rollback = null
    if (!guard.isPolled) this.#forfeitVote()
  }

  /** The rollback may have erased a vote in the current term, so this replica must not grant another. */
  #forfeitVote(): void {
    if (this.votedFor === null) this.#vote = { term: this.term, votedFor: this.id }
  }

  // --- Requesting the log, for a replica that has lost contact with the leader or may not campaign ---

  #requestLog(): void {
    const known = this.#leader === null ? [...new Set([...this.voters, ...this.#contacts])] : [this.#leader]
    const others = known.filter((replica) => replica !== this.id)
    if (others.length === 0) return
    const target = others[this.#random.u32() % others.length]
    this.#send(target, { kind: 'follow', lastIndex: this.#log.lastIndex, mending: this.abstaining })
  }

  #onFollow({ from, lastIndex, mending }: RaftMessageOf<'follow'>): void {
    if (this.#state.role === 'leader') this.#state.leadership.observe(from, lastIndex, mending)
    else this.#send(from, { kind: 'leader-hint', leader: this.#leader })
  }

  /**
   * Acts on at most one leader hint per election timeout. Otherwise two replicas that each name the other as leader
   * could cause a loop.
   */
  #onLeaderHint({ leader }: RaftMessageOf<'leader-hint'>): void {
    if (this.#hintTaken || leader === null || leader === this.id || this.#leader !== null) return
    this.#hintTaken = true
    this.#send(leader, { kind: 'follow', lastIndex: this.#log.lastIndex, mending: this.abstaining })
  }

  // Helpers

  #asLeader(act: (leadership: RaftLeaderState) => void): void {
    if (this.#state.role === 'leader') this.#runLeaderAction(this.#state.leadership, act)
  }

  /**
   * Runs an action on the leader. Afterwards, checks whether the leader's removal from the voters has been committed.
   * If so, the leader sends the commit index, nominates a successor and steps down.
   */
  #runLeaderAction(leadership: RaftLeaderState, act: (leadership: RaftLeaderState) => void): void {
    act(leadership)
    if (!leadership.removed) return
    leadership.flush()
    leadership.nominate()
    this.#becomeFollower(this.term, null)
  }

  #send(to: ReplicaId, body: RaftMessageBody, term = this.term): void {
    if (this.#vote !== this.#savedVote && this.#outbox.length >= HELD_MESSAGES_MAX) return
    this.#outbox.push({ from: this.id, to, term, ...body })
  }

  #notLeader(): NotLeaderRefusal {
    return { kind: 'not-leader', leader: this.#leader }
  }

  #voteToSave(): VoteState | null {
    if (this.#savingVote !== null || this.#vote === this.#savedVote) return null
    this.#voteSaveStart = this.#now
    return (this.#savingVote = this.#vote)
  }

  #applyLimit(): number {
    return NARU_INJECT_BUGS && isBugInjected('apply-before-commit') ? this.#log.lastIndex : this.#log.commit
  }

  #currentSoftState(): RaftSoftState {
    return { role: this.role, term: this.term, leader: this.#leader }
  }

  #takeSoftStateChange(): RaftSoftState | null {
    const { role, term, leader } = this.#softState
    if (role === this.role && term === this.term && leader === this.#leader) return null
    return (this.#softState = this.#currentSoftState())
  }

  #resetElectionTimeout(minTicks = this.#options.electionTicks): void {
    this.#randomizedElectionTimeout = minTicks + (this.#random.u32() % minTicks)
  }
}

function isIdle(ready: RaftReady): boolean {
  return (
    ready.softState === null &&
    ready.vote === null &&
    ready.writes.length === 0 &&
    ready.messages.length === 0 &&
    ready.restore === null &&
    ready.committed.length === 0 &&
    ready.reads.length === 0 &&
    ready.droppedReads.length === 0
  )
}
