// Raft-lite as a pure state machine: messages, ticks and requests in, a `Ready` out. No I/O, no clock, no promise.
//
//            silence               majority would            majority did
//  follower ────────► pre-candidate ────────► candidate ────────► leader
//     ▲  ▲                 │  (term unchanged)    │  (term + 1)      │
//     └──┴─────────────────┴── a leader, a newer term, or a lost ───┘  or a majority silent, or removed by the log
//                              campaign
//
// It follows Ongaro's thesis with pre-vote, check-quorum, one-at-a-time membership, and reads confirmed by a round of
// heartbeats; `ready.ts` says what a driver owes it, `leadership.ts` holds what only a leader has. Replicas that do not
// vote (observers) get the same appends, capped at the commit index; one that may not campaign asks to be sent the log.

import { assert, unreachable } from '../../base/index.ts'
import type { Random } from '../../ports/index.ts'
import type { ReplicaId } from '../replica-id.ts'
import { isBefore, type Position, type RaftStorage, type Vote } from '../driver/storage.ts'
import type { Entry } from '../log/entry.ts'
import { RaftLog } from '../raft-log.ts'
import type { Message, MessageBody, MessageOf } from '../messages/message.ts'
import {
  type ChangeRefusal,
  type LeaderRefusal,
  Leadership,
  type Proposed,
  type ProposeRefusal,
  type TransferRefusal,
} from './leadership.ts'
import type { MembershipChange } from '../membership.ts'
import { checkRaftOptions, type RaftOptions } from './options.ts'
import type { Progress } from './progress.ts'
import { Ballot, type Tally } from './quorum.ts'
import type { Ready, Role, Standing } from '../ready.ts'
import { type RollbackEvidence, RollbackGuard } from './rollback-guard.ts'

/** Not the leader; `leader` is who is, as far as known. */
export interface NotLeader {
  readonly kind: 'not-leader'
  readonly leader: ReplicaId | null
}

export interface RaftDependencies {
  readonly id: ReplicaId
  readonly storage: RaftStorage
  readonly options: RaftOptions
  readonly random: Random
  /**
   * Set when entries this replica acknowledged were lost (damage below the durable end): where its log ended, or any place
   * known to be behind that. It neither votes nor campaigns until it holds, committed, all that may have lain before.
   */
  readonly abstainUntil?: Position | null
}

type State =
  | { readonly role: 'follower' }
  | { readonly role: 'pre-candidate'; readonly ballot: Ballot<ReplicaId> }
  | { readonly role: 'candidate'; readonly ballot: Ballot<ReplicaId>; readonly transfer: boolean }
  | { readonly role: 'leader'; readonly leadership: Leadership }

/** How far a message may be ahead of a replica's own term: terms are 32 bits wide, and used up they end the cluster. */
const TERM_LEAP_MAX = 1_000_000

/** A follower whose leader is gone campaigns within this, by chance, so that not all of them do at once. */
const GONE_TICKS = 2

const FOLLOWER: State = { role: 'follower' }

export class Raft {
  readonly id: ReplicaId
  readonly #options: RaftOptions
  readonly #random: Random
  readonly #log: RaftLog
  #state: State = FOLLOWER
  #leader: ReplicaId | null = null
  #vote: Vote
  #savedVote: Vote
  #savingVote: Vote | null = null
  #abstainUntil: Position | null
  /** Set while the data folder may have been rolled back. */
  #rollback: RollbackGuard | null = null
  #outbox: Message[] = []
  #standing: Standing
  #droppedReads: number[] = []
  #readIds = 0
  #now = 0
  /** When the leader was last heard, a vote given, or a campaign begun. */
  #quietSince = 0
  #patience = 0
  /** How far the log is known to agree with this term's leader, and whether it waits to hear of more. */
  #agreed = 0
  #ackDue = false
  /** Whom to ask for the log besides the voters in it. */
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
    this.#standing = this.#standingNow()
    this.#resetPatience()
  }

  get role(): Role {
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

  /** Where the voter set in force was appended; not yet committed when beyond `commitIndex`. */
  get votersIndex(): number {
    return this.#log.members.current.index
  }

  /** Lost what it had acknowledged and does not hold it again yet. */
  get abstaining(): boolean {
    return this.#abstainUntil !== null || this.#rollback?.isPolled === false
  }

  /** Why the data folder may have been rolled back. Null if there is no evidence, or the replica has caught up since. */
  get rollbackEvidence(): RollbackEvidence | null {
    return this.#rollback?.evidence ?? null
  }

  /** The last entry that is both committed and durable here. */
  get committedPosition(): Position {
    const index = Math.min(this.#log.commit, this.#log.durable)
    return { index, term: this.#log.term(index) ?? 0 }
  }

  /** Leads, and has committed an entry of its own term: may answer reads and change the membership. */
  get established(): boolean {
    return this.#state.role === 'leader' && this.#state.leadership.established
  }

  get transferee(): ReplicaId | null {
    return this.#state.role === 'leader' ? this.#state.leadership.transferee : null
  }

  /** Of a leader's follower; null for unknown ones and when not leading. */
  progressOf(replica: ReplicaId): Readonly<Progress> | null {
    return (this.#state.role === 'leader' ? this.#state.leadership.progressOf(replica) : undefined) ?? null
  }

  termOf(index: number): number | null {
    return this.#log.term(index)
  }

  get firstIndex(): number {
    return this.#log.firstIndex
  }

  /** Whole entries, durable or not; null when they are not at hand right now. */
  entries(from: number, upTo: number, bytesMax: number): readonly Entry[] | null {
    return this.#log.entries(from, upTo, bytesMax)
  }

  /** The voters to write into a snapshot that ends at `index`. */
  votersAt(index: number): readonly ReplicaId[] {
    return this.#log.members.at(index).voters
  }

  // Requests

  /** Appends one entry that takes `count` indices. Committed once it is handed out to be applied with this very term. */
  propose(bytes: Uint8Array, count = 1): Proposed | ProposeRefusal | NotLeader {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.propose(bytes, count)
  }

  /** The id comes back in `reads` or in `droppedReads` of a later `Ready`. */
  readIndex():
    { readonly kind: 'reading'; readonly id: number } | Extract<LeaderRefusal, { kind: 'not-ready' }> | NotLeader {
    if (this.#state.role !== 'leader') return this.#notLeader()
    const id = ++this.#readIds
    const read = this.#state.leadership.read(id)
    return read.kind === 'reading' ? { kind: 'reading', id } : read
  }

  changeMembership(change: MembershipChange): Proposed | ChangeRefusal | NotLeader {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.change(change)
  }

  transfer(to: ReplicaId): { readonly kind: 'started' } | TransferRefusal | NotLeader {
    if (this.#state.role !== 'leader') return this.#notLeader()
    return this.#state.leadership.transfer(to)
  }

  /** Campaigns now; nothing happens when this replica leads or may not campaign. A sole voter is leader one save later. */
  campaign(): void {
    if (this.#state.role !== 'leader' && this.#mayCampaign()) this.#becomePreCandidate()
  }

  /** Applies the restrictions of `RollbackGuard` until this replica has caught up. A leader steps down. */
  suspectRollback(evidence: RollbackEvidence): void {
    if (NARU_PLANTS && this.#options.planted === 'trust-rolled-back') return
    if (this.#rollback !== null) {
      if (evidence !== 'copied-folder') this.#rollback.noteUnknownVoter()
      return
    }
    this.#rollback = new RollbackGuard(this.id, evidence, this.#now + this.#options.copiedSoleVoterTicks)
    if (this.#state.role !== 'follower') this.#becomeFollower(this.term, null)
  }

  /** Replicas that may know the leader, besides the voters in the log: what `--join` and the peers' hellos told. */
  contact(replicas: readonly ReplicaId[]): void {
    for (const replica of replicas) if (replica !== this.id) this.#contacts.add(replica)
  }

  /** A leader sends its committed log to `replica` too, unasked. */
  observe(replica: ReplicaId): void {
    if (this.#state.role !== 'leader' || this.#state.leadership.progressOf(replica) !== undefined) return
    this.#state.leadership.observe(replica, this.#log.lastIndex, false)
  }

  /** The connection to `replica` broke: what was in flight may be lost. */
  unreachable(replica: ReplicaId): void {
    if (this.#state.role === 'leader') this.#state.leadership.onUnreachable(replica)
  }

  /** The process of `replica` has ended. If it leads it counts as unheard from now on: others get this vote, and it campaigns soon. */
  gone(replica: ReplicaId): void {
    if (this.#state.role === 'leader' || this.#leader !== replica) return
    this.#becomeFollower(this.term, null)
    this.#patience = this.#random.u32() % (GONE_TICKS + 1)
  }

  snapshotReport(replica: ReplicaId, report: 'progressing' | 'failed'): void {
    if (this.#state.role === 'leader') this.#state.leadership.onSnapshotReport(replica, report)
  }

  /** The storage has a new snapshot, and may have let go of the log below it. */
  snapshotMade(index: number): void {
    assert(index <= this.#log.applied, 'a snapshot of what is not applied')
    this.#log.members.forgetBefore(index)
  }

  /**
   * Why a message cannot be what a correct replica sends, as far as this one can tell; null when nothing is wrong. The driver asks
   * before `step`, which takes it for granted: terms and logs may be damaged elsewhere, and must not stop this replica.
   */
  faultOf(message: Message): string | null {
    const { kind, term, from } = message
    // A fresh replica takes any term. Elections alone never come so far while one replica looks away.
    if (this.term > 0 && term > this.term + TERM_LEAP_MAX) return 'the term is out of range'
    const isOfLeader = kind === 'append' || kind === 'heartbeat' || kind === 'install'
    if (isOfLeader && term === this.term && this.#leader !== null && this.#leader !== from)
      return 'two leaders in one term'
    switch (kind) {
      case 'append-reply': {
        // One that led this term and lost its disk's last writes hears of entries that it no longer has: it follows by then.
        const isAnswer = this.#state.role === 'leader' && term === this.term
        return isAnswer && message.matchIndex > this.#log.lastIndex
          ? 'the response acknowledges entries that were never sent'
          : null
      }
      case 'append':
        if (term >= this.term && this.#contradictsCommitted(message))
          return "the leader's log lacks committed entries, so its data folder or that of a voter was rolled back"
        // Where the logs do not agree, or all is committed already, the entries are not looked at.
        if (message.prevIndex < this.#log.commit || !this.#log.matches(message.prevIndex, message.prevTerm)) return null
        return this.#log.members.faultOf(message.prevIndex, message.entries)
      case 'install':
        return message.head.index < 1 || message.head.voters.length === 0 ? 'the snapshot has no voters' : null
      default:
        return null
    }
  }

  #contradictsCommitted({ prevIndex, prevTerm, entries }: MessageOf<'append'>): boolean {
    const contradicts = ({ index, term }: Position): boolean =>
      index <= this.#log.commit && (this.#log.term(index) ?? term) !== term
    return contradicts({ index: prevIndex, term: prevTerm }) || entries.some(contradicts)
  }

  // What the driver did

  voteSaved(): void {
    const saved = this.#savingVote
    assert(saved !== null, 'no vote was being saved')
    this.#savingVote = null
    this.#savedVote = saved
    if (this.#state.role === 'candidate' && saved.term === this.term && saved.votedFor === this.id)
      this.#onVoteCounted(this.#state.ballot.record(this.id, true))
  }

  stored(seq: number): void {
    this.#log.stored(seq)
    if (this.#state.role === 'leader') this.#afterLeading(this.#state.leadership, (it) => it.onStored())
    else if (this.#ackDue) this.#acknowledge()
  }

  applied(index: number): void {
    this.#log.appliedTo(index)
  }

  /** What is to be done now; null when nothing is. */
  ready(): Ready | null {
    if (this.#abstainUntil !== null && this.#holdsCommitted(this.#abstainUntil)) this.#abstainUntil = null
    if (this.#rollback !== null) this.#endRollbackIfCaughtUp(this.#rollback)
    if (this.#state.role === 'leader') this.#state.leadership.flush()
    const vote = this.#voteToSave()
    // Nothing that a replica says or writes under a term may outlive a crash that its term and vote do not.
    const settled = this.#vote === this.#savedVote
    const ready: Ready = {
      standing: this.#standingChange(),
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
    if (this.#now - this.#quietSince < this.#patience) return
    const lost = this.#leader === null
    this.#quietSince = this.#now
    this.#hintTaken = false
    this.#leader = null
    this.#checkPoll()
    if (this.#mayCampaign()) this.#becomePreCandidate()
    else {
      this.#resetPatience()
      // Other rolled-back voters wait for the end of this log. The replies are not counted.
      if (this.#rollback !== null && this.voters.includes(this.id)) this.#sendPreVotes()
    }
    // A voter whose campaigns lead nowhere may have been removed without hearing of it.
    if (lost || !this.#mayCampaign()) this.#askForTheLog()
  }

  // Messages

  step(message: Message): void {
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
        // A live leader is not to be disturbed by one who only lost sight of it.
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
        if (this.#state.role === 'candidate')
          this.#onVoteCounted(this.#state.ballot.record(message.from, message.granted))
        return
      case 'append':
        this.#heedLeader(message.from)
        return this.#onAppend(message)
      case 'heartbeat':
        this.#heedLeader(message.from)
        return this.#onHeartbeat(message)
      case 'install':
        if (this.#state.role === 'leader') return
        this.#heedLeader(message.from)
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

  #onOlderTerm(message: Message): void {
    switch (message.kind) {
      // A leader of an older term, if it can still reach us, must learn of the newer one: a replica that moved ahead
      // would otherwise be stuck, refusing appends and unable to campaign.
      case 'append':
      case 'heartbeat':
      case 'install':
        return this.#send(message.from, { kind: 'newer-term' })
      case 'vote':
        return this.#send(message.from, { kind: 'vote-reply', granted: false })
      case 'follow':
        return this.#onFollow(message)
      default: // an answer to what is over
    }
  }

  // Elections

  #onPreVote(message: MessageOf<'pre-vote'>): void {
    this.#notePoll(message)
    const granted =
      message.term > this.term &&
      !this.#leaderIsAlive() &&
      this.#maySupport(message) &&
      this.#log.isUpToDate(message.lastIndex, message.lastTerm)
    this.#send(message.from, { kind: 'pre-vote-reply', granted }, granted ? message.term : this.term)
    // It does not know that it was removed, or was added and fell behind: the log will tell it.
    if (this.#state.role === 'leader' && !this.voters.includes(message.from))
      this.#state.leadership.observe(message.from, message.lastIndex, false)
  }

  #onPreVoteReply(message: MessageOf<'pre-vote-reply'>): void {
    if (!message.granted && message.term > this.term) return this.#becomeFollower(message.term, null)
    if (this.#state.role !== 'pre-candidate') return
    if (message.granted && message.term !== this.term + 1) return
    const tally = this.#state.ballot.record(message.from, message.granted)
    if (tally === 'won') this.#becomeCandidate(false)
    else if (tally === 'lost') this.#becomeFollower(this.term, null)
  }

  #onVote(message: MessageOf<'vote'>): void {
    const { planted } = this.#options
    const free = this.votedFor === null && this.#leader === null
    const granted =
      (free || this.votedFor === message.from || (NARU_PLANTS && planted === 'vote-twice')) &&
      this.#maySupport(message) &&
      this.#isGoodEnough(message)
    if (granted) {
      if (this.votedFor !== message.from) this.#vote = { term: this.term, votedFor: message.from }
      this.#quietSince = this.#now
    }
    this.#send(message.from, { kind: 'vote-reply', granted })
  }

  #isGoodEnough({ lastIndex, lastTerm }: MessageOf<'pre-vote' | 'vote'>): boolean {
    return this.#log.isUpToDate(lastIndex, lastTerm) || (NARU_PLANTS && this.#options.planted === 'vote-blindly')
  }

  #onVoteCounted(tally: Tally): void {
    if (tally === 'won') this.#becomeLeader()
    else if (tally === 'lost') this.#becomeFollower(this.term, null)
  }

  /** While its removal is not committed, a voter may be the only one whose log can win (thesis §4.2.2). */
  #mayCampaign(): boolean {
    if (!this.#maySupport(this.#log) || this.#log.installing) return false
    const { current, before } = this.#log.members
    return current.voters.includes(this.id) || (current.index > this.#log.commit && before.voters.includes(this.id))
  }

  /** Whether this replica may help to elect a candidate, including itself, whose log ends at the given entry. */
  #maySupport({ lastIndex, lastTerm }: { readonly lastIndex: number; readonly lastTerm: number }): boolean {
    if (this.abstaining) return false
    return this.#rollback === null || !isBefore({ index: lastIndex, term: lastTerm }, this.#rollback.floor)
  }

  #leaderIsAlive(): boolean {
    if (this.#state.role === 'leader') return true // check-quorum sees to it
    return this.#leader !== null && this.#now - this.#quietSince < this.#options.electionTicks
  }

  #becomeFollower(term: number, leader: ReplicaId | null): void {
    if (this.#state.role === 'leader') this.#droppedReads.push(...this.#state.leadership.dropReads())
    this.#state = FOLLOWER
    if (term > this.term) this.#vote = { term, votedFor: null }
    this.#leader = leader
    this.#forgetAgreement()
    this.#quietSince = this.#now
    this.#resetPatience()
  }

  #becomePreCandidate(): void {
    const ballot = new Ballot(this.voters)
    this.#state = { role: 'pre-candidate', ballot }
    this.#leader = null
    this.#forgetAgreement()
    this.#quietSince = this.#now
    this.#resetPatience()
    this.#sendPreVotes()
    if (ballot.record(this.id, true) === 'won') this.#becomeCandidate(false)
  }

  #sendPreVotes(): void {
    const { lastIndex, lastTerm } = this.#log
    for (const voter of this.voters)
      if (voter !== this.id) this.#send(voter, { kind: 'pre-vote', lastIndex, lastTerm }, this.term + 1)
  }

  /** Its own vote counts once it is saved. */
  #becomeCandidate(transfer: boolean): void {
    this.#vote = { term: this.term + 1, votedFor: this.id }
    this.#state = { role: 'candidate', ballot: new Ballot(this.voters), transfer }
    this.#leader = null
    this.#forgetAgreement()
    this.#quietSince = this.#now
    this.#resetPatience()
    const { lastIndex, lastTerm } = this.#log
    for (const voter of this.voters)
      if (voter !== this.id) this.#send(voter, { kind: 'vote', lastIndex, lastTerm, transfer })
  }

  #becomeLeader(): void {
    const { id, term } = this
    const send = (to: ReplicaId, body: MessageBody) => this.#send(to, body)
    const seat = { id, term, log: this.#log, options: this.#options, send }
    this.#leader = this.id
    this.#state = { role: 'leader', leadership: new Leadership(seat, this.#now) }
  }

  // Following

  #heedLeader(leader: ReplicaId): void {
    assert(this.#state.role !== 'leader', 'two leaders in one term')
    assert(this.#leader === null || this.#leader === leader, 'two leaders in one term')
    if (this.#state.role !== 'follower' || this.#leader === null) this.#becomeFollower(this.term, leader)
    this.#quietSince = this.#now
    this.#hintTaken = true
  }

  #onAppend(message: MessageOf<'append'>): void {
    const { prevIndex, prevTerm, entries } = message
    this.#rollback?.noteAppend(message.term, message.commit)
    if (prevIndex < this.#log.commit) return this.#agree(this.#log.commit) // never look at what is committed again
    const last = this.#log.reconcile(prevIndex, prevTerm, entries)
    if (last === null) {
      const hintIndex = Math.max(this.#log.floorByTerm(prevIndex, prevTerm), this.#log.commit)
      const hintTerm = this.#log.term(hintIndex) ?? 0
      return this.#send(message.from, { kind: 'append-refused', prevIndex, hintIndex, hintTerm })
    }
    this.#log.commitTo(Math.min(message.commit, last))
    this.#agree(last)
  }

  #onHeartbeat(message: MessageOf<'heartbeat'>): void {
    // The leader caps `commit` at the index that this replica acknowledged, possibly in an earlier process. After a rollback the log may
    // be shorter than that or hold other entries, so only entries that this process has compared with the leader's are committed.
    const { lastIndex } = this.#log
    if (message.commit > lastIndex && !this.abstaining) this.suspectRollback('leader')
    this.#log.commitTo(Math.min(message.commit, this.#agreed))
    const { abstaining } = this
    // Makes the leader discard the earlier acknowledgement and compare the logs again. The leader takes the sender to abstain until the
    // next heartbeat reply, so that reply comes second.
    if (message.commit > this.#log.commit) this.#send(message.from, { kind: 'follow', lastIndex, mending: true })
    this.#send(message.from, { kind: 'heartbeat-reply', round: abstaining ? 0 : message.round, abstaining })
  }

  #onInstall({ head }: MessageOf<'install'>): void {
    if (head.index <= this.#log.commit && !(NARU_PLANTS && this.#options.planted === 'install-over-newer'))
      return this.#agree(this.#log.commit)
    if (this.#log.matches(head.index, head.term) && head.index > this.#log.commit) this.#log.commitTo(head.index)
    else this.#log.restore(head)
    this.#agree(head.index)
  }

  /** The log is known to be the leader's up to `index`: acknowledge that, now or when it is durable. */
  #agree(index: number): void {
    this.#agreed = Math.max(this.#agreed, index)
    this.#ackDue = true
    if (this.#log.durable >= index) this.#acknowledge()
  }

  #acknowledge(): void {
    if (this.#leader === null) return
    // An abstaining replica acknowledges only committed entries, so that it never completes a majority.
    const matchIndex = Math.min(this.#agreed, this.#log.durable, this.abstaining ? this.#log.commit : Infinity)
    this.#ackDue = matchIndex < this.#agreed
    this.#send(this.#leader, { kind: 'append-reply', matchIndex })
  }

  #forgetAgreement(): void {
    this.#agreed = 0
    this.#ackDue = false
  }

  /** Committed entries are one sequence of rising terms: who holds one at or behind `place` holds all before it. */
  #holdsCommitted(place: Position): boolean {
    return !isBefore(this.committedPosition, place)
  }

  // A data folder that may have been rolled back

  /** Whether the log or its snapshot contains the committed entry at `position`. */
  #stores({ index, term }: Position): boolean {
    return index <= this.#log.lastIndex && (this.#log.term(index) ?? term) === term
  }

  #notePoll({ from, term, lastIndex, lastTerm }: MessageOf<'pre-vote'>): void {
    const guard = this.#rollback
    if (guard === null || guard.isPolled) return
    const end = { index: lastIndex, term: lastTerm }
    if (this.voters.includes(from)) guard.report(from, end, term - 1)
    else if (isBefore({ index: this.#log.lastIndex, term: this.#log.lastTerm }, end)) guard.noteUnknownVoter()
    this.#checkPoll()
  }

  #checkPoll(): void {
    const guard = this.#rollback
    if (guard === null || guard.isPolled || !guard.hasPolled(this.voters, this.#now)) return
    guard.isPolled = true
    if (guard.termMax > this.term) this.#becomeFollower(guard.termMax, null)
    this.#forfeitVote()
  }

  #endRollbackIfCaughtUp(guard: RollbackGuard): void {
    const committed = this.committedPosition
    if (!(guard.isPolled ? !isBefore(committed, guard.floor) : guard.isCaughtUp(committed))) return
    this.#rollback = null
    if (!guard.isPolled) this.#forfeitVote()
  }

  /** The rollback may have erased a vote in the current term, so this replica must not grant another. */
  #forfeitVote(): void {
    if (this.votedFor === null) this.#vote = { term: this.term, votedFor: this.id }
  }

  // Replicas that lost sight of the leader, or may not campaign

  #askForTheLog(): void {
    const known = this.#leader === null ? [...new Set([...this.voters, ...this.#contacts])] : [this.#leader]
    const others = known.filter((replica) => replica !== this.id)
    if (others.length === 0) return
    const asked = others[this.#random.u32() % others.length]
    this.#send(asked, { kind: 'follow', lastIndex: this.#log.lastIndex, mending: this.abstaining })
  }

  #onFollow({ from, lastIndex, mending }: MessageOf<'follow'>): void {
    if (this.#state.role === 'leader') this.#state.leadership.observe(from, lastIndex, mending)
    else this.#send(from, { kind: 'leader-hint', leader: this.#leader })
  }

  /** One hint a silence is followed: two replicas that point at each other must not keep us running. */
  #onLeaderHint({ leader }: MessageOf<'leader-hint'>): void {
    if (this.#hintTaken || leader === null || leader === this.id || this.#leader !== null) return
    this.#hintTaken = true
    this.#send(leader, { kind: 'follow', lastIndex: this.#log.lastIndex, mending: this.abstaining })
  }

  // The rest

  #asLeader(act: (leadership: Leadership) => void): void {
    if (this.#state.role === 'leader') this.#afterLeading(this.#state.leadership, act)
  }

  /** A leader that the log has removed tells what is committed, names a successor and goes. */
  #afterLeading(leadership: Leadership, act: (leadership: Leadership) => void): void {
    act(leadership)
    if (!leadership.removed) return
    leadership.flush()
    leadership.nominate()
    this.#becomeFollower(this.term, null)
  }

  #send(to: ReplicaId, body: MessageBody, term = this.term): void {
    this.#outbox.push({ from: this.id, to, term, ...body })
  }

  #notLeader(): NotLeader {
    return { kind: 'not-leader', leader: this.#leader }
  }

  #voteToSave(): Vote | null {
    if (this.#savingVote !== null || this.#vote === this.#savedVote) return null
    return (this.#savingVote = this.#vote)
  }

  #applyLimit(): number {
    return NARU_PLANTS && this.#options.planted === 'apply-before-commit' ? this.#log.lastIndex : this.#log.commit
  }

  #standingNow(): Standing {
    return { role: this.role, term: this.term, leader: this.#leader }
  }

  #standingChange(): Standing | null {
    const { role, term, leader } = this.#standing
    if (role === this.role && term === this.term && leader === this.#leader) return null
    return (this.#standing = this.#standingNow())
  }

  #resetPatience(): void {
    const { electionTicks } = this.#options
    this.#patience = electionTicks + (this.#random.u32() % electionTicks)
  }
}

function isIdle(ready: Ready): boolean {
  return (
    ready.standing === null &&
    ready.vote === null &&
    ready.writes.length === 0 &&
    ready.messages.length === 0 &&
    ready.restore === null &&
    ready.committed.length === 0 &&
    ready.reads.length === 0 &&
    ready.droppedReads.length === 0
  )
}
