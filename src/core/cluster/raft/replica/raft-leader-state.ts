// The state of a leader during one term: follower progress, uncommitted proposals, pending reads and any leadership
// transfer. The object is discarded when leadership ends, so no state leaks into another term.
//
// Appends are built when the driver requests work, so all proposals of one event-loop tick are sent together. They may
// be sent before the leader has synced them, because it counts itself only for durable entries.

import { assert, isBugInjected } from '../../../foundation/base/index.ts'
import type { ReplicaId } from '../replica-id.ts'
import { type RaftEntry, type RaftEntryBody, entryBytes, lastIndexOf } from '../log/entry.ts'
import type { RaftLog } from '../raft-log.ts'
import type { RaftMessageBody, RaftMessageOf } from '../messages/message.ts'
import { applyMembershipChange, type MembershipChange, type VoterChangeRefusal } from '../membership.ts'
import type { RaftOptions } from './options.ts'
import { FollowerProgress } from './progress.ts'
import { majorityQuorumSize, highestValueReachedByMajority } from './vote-tracker.ts'
import { ReadIndexQueue } from './read-index-queue.ts'

export interface RaftLeaderContext {
  readonly id: ReplicaId
  readonly term: number
  readonly log: RaftLog
  readonly options: RaftOptions
  send(to: ReplicaId, body: RaftMessageBody): void
}

export type LeaderRefusal =
  /** A leadership transfer is in progress. Retry on the new leader. */
  | { readonly kind: 'transferring'; readonly to: ReplicaId }
  /** No entry of this term is committed yet. */
  | { readonly kind: 'not-ready' }

export type ProposeRefusal =
  | Extract<LeaderRefusal, { kind: 'transferring' }>
  | { readonly kind: 'too-much-uncommitted'; readonly bytes: number; readonly bytesMax: number }

export type MembershipChangeRefusal =
  | LeaderRefusal
  | VoterChangeRefusal
  | { readonly kind: 'change-in-flight'; readonly index: number }
  | { readonly kind: 'not-caught-up'; readonly matchIndex: number; readonly commitIndex: number }
  /** After the membership change, too few voters would be live and caught up to commit any entry. */
  | { readonly kind: 'would-lose-quorum'; readonly caughtUp: number; readonly needed: number }

export type TransferRefusal =
  | Extract<LeaderRefusal, { kind: 'transferring' }>
  | Extract<VoterChangeRefusal, { kind: 'not-a-voter' }>
  | { readonly kind: 'already-leader' }

export interface ProposedEntry {
  readonly kind: 'proposed'
  readonly index: number
  readonly term: number
}

interface Transfer {
  readonly to: ReplicaId
  readonly since: number
  isTimeoutNowSent: boolean
}

const OBSERVER_COLLECTED_RECORDS_MAX = 1_000

export class RaftLeaderState {
  readonly #context: RaftLeaderContext
  readonly #log: RaftLog
  readonly #progress = new Map<ReplicaId, FollowerProgress>()
  readonly #reads = new ReadIndexQueue()
  /** The index of this leader's no-op. Once it is committed, so are all earlier entries. */
  readonly #noopIndex: number
  /** The proposals of the current term that are not committed yet, oldest first. */
  #uncommitted: { readonly last: number; readonly bytes: number }[] = []
  #uncommittedBytes = 0
  #transfer: Transfer | null = null
  #now: number
  #lastHeartbeatAt: number
  /** The commit index at the last heartbeat. A replica that has reached it counts as caught up. */
  #commitAtLastHeartbeat: number

  constructor(seat: RaftLeaderContext, now: number) {
    this.#context = seat
    this.#log = seat.log
    this.#now = this.#lastHeartbeatAt = now
    this.#commitAtLastHeartbeat = this.#log.commit
    this.#noopIndex = this.#log.lastIndex + 1
    this.#trackVoters(this.#log.members.current.voters)
    this.#append({ kind: 'noop' }, 1)
  }

  /** Whether the no-op is committed, so that reads and membership changes are accepted. */
  get established(): boolean {
    return this.#log.commit >= this.#noopIndex
  }

  get transferee(): ReplicaId | null {
    return this.#transfer?.to ?? null
  }

  get uncommittedBytes(): number {
    return this.#uncommittedBytes
  }

  /** Whether this leader's own removal is committed, so that it must step down. */
  get removed(): boolean {
    const { index, voters } = this.#log.members.current
    return !voters.includes(this.#context.id) && index <= this.#log.commit
  }

  progressOf(replica: ReplicaId): FollowerProgress | undefined {
    return this.#progress.get(replica)
  }

  followers(): Iterable<[ReplicaId, FollowerProgress]> {
    return this.#progress
  }

  // Client requests

  propose(bytes: Uint8Array, count: number): ProposedEntry | ProposeRefusal {
    const { uncommittedBytesMax } = this.#context.options
    if (this.#transfer !== null) return { kind: 'transferring', to: this.#transfer.to }
    const index = this.#log.lastIndex + 1
    const entry: RaftEntry = { index, count, term: this.#context.term, body: { kind: 'records', bytes } }
    const weight = entryBytes(entry)
    if (this.#uncommittedBytes > 0 && this.#uncommittedBytes + weight > uncommittedBytesMax)
      return { kind: 'too-much-uncommitted', bytes: this.#uncommittedBytes, bytesMax: uncommittedBytesMax }
    this.#log.append([entry])
    this.#uncommitted.push({ last: lastIndexOf(entry), bytes: weight })
    this.#uncommittedBytes += weight
    return { kind: 'proposed', index, term: this.#context.term }
  }

  read(id: number): { readonly kind: 'reading' } | Extract<LeaderRefusal, { kind: 'not-ready' }> {
    if (!this.established) return { kind: 'not-ready' }
    this.#reads.add(id, this.#log.commit, NARU_INJECT_BUGS && isBugInjected('reuse-read-round'))
    return { kind: 'reading' }
  }

  change(change: MembershipChange): ProposedEntry | MembershipChangeRefusal {
    if (this.#transfer !== null) return { kind: 'transferring', to: this.#transfer.to }
    const { index, voters } = this.#log.members.current
    if (!(NARU_INJECT_BUGS && isBugInjected('two-changes'))) {
      if (!this.established) return { kind: 'not-ready' }
      if (index > this.#log.commit) return { kind: 'change-in-flight', index }
    }
    const changed = applyMembershipChange(voters, change)
    if ('kind' in changed) return changed
    if (change.kind === 'add' && change.replica !== this.#context.id) {
      if (!this.#isCaughtUp(change.replica)) {
        const matchIndex = this.#progress.get(change.replica)?.match ?? 0
        return { kind: 'not-caught-up', matchIndex, commitIndex: this.#commitAtLastHeartbeat }
      }
    }
    const needed = majorityQuorumSize(changed.length)
    const caughtUp = changed.filter((voter) => this.#isCaughtUp(voter)).length
    if (caughtUp < needed) return { kind: 'would-lose-quorum', caughtUp, needed }
    const entry = this.#append({ kind: 'voters', voters: changed }, 1)
    this.#trackVoters(changed)
    return { kind: 'proposed', index: entry.index, term: entry.term }
  }

  /** Transfers leadership to `to` once it has the entire log. The transfer is aborted after an election timeout. */
  transfer(to: ReplicaId): { readonly kind: 'started' } | TransferRefusal {
    if (this.#transfer !== null && this.#transfer.to !== to) return { kind: 'transferring', to: this.#transfer.to }
    if (to === this.#context.id) return { kind: 'already-leader' }
    if (!this.#log.members.current.voters.includes(to)) return { kind: 'not-a-voter' }
    this.#transfer ??= { to, since: this.#now, isTimeoutNowSent: false }
    this.#maybeSendTimeoutNow()
    return { kind: 'started' }
  }

  /**
   * Starts or resumes replication to a replica that asked to receive the log. A non-voter receives only committed
   * entries.
   */
  observe(replica: ReplicaId, lastIndex: number, mending: boolean): void {
    if (replica === this.#context.id) return
    const next = this.#log.startOf(Math.min(lastIndex, this.#log.lastIndex) + 1)
    const known = this.#progress.get(replica)
    if (known === undefined) {
      if (this.#progress.size >= this.#context.options.observersMax) return
      this.#progress.set(replica, new FollowerProgress(next, this.#now, this.#context.options))
    } else {
      known.lastActiveAt = this.#now
      known.abstaining = mending
      if (mending) known.restart(next)
      else known.unpause()
    }
  }

  // Follower responses

  onAppendReply(message: RaftMessageOf<'append-reply'>): void {
    const progress = this.#markActive(message.from)
    if (progress === null) return
    const { matchIndex } = message
    assert(matchIndex <= this.#log.lastIndex, 'a follower acknowledged more than was sent')
    const advanced = progress.acknowledged(matchIndex)
    if (progress.state === 'probe' && matchIndex === progress.match) progress.becomeReplicate()
    else if (progress.state === 'snapshot' && progress.match + 1 >= this.#log.firstIndex) progress.becomeReplicate()
    // The follower has installed the snapshot, but the log has been trimmed further, so it needs another.
    else if (progress.state === 'snapshot' && progress.match >= progress.snapshotIndex)
      progress.becomeProbe(progress.match + 1)
    if (advanced) this.#advanceCommit()
    this.#maybeSendTimeoutNow()
  }

  onAppendRefused(message: RaftMessageOf<'append-refused'>): void {
    const progress = this.#markActive(message.from)
    if (progress === null) return
    const agreed = this.#log.findConflictByTerm(Math.min(message.hintIndex, message.prevIndex - 1), message.hintTerm)
    progress.refused(message.prevIndex, this.#log.startOf(agreed + 1))
  }

  onHeartbeatReply(message: RaftMessageOf<'heartbeat-reply'>): void {
    const progress = this.#markActive(message.from)
    if (progress === null) return
    progress.round = Math.max(progress.round, message.round)
    progress.abstaining = message.abstaining
    if (!message.abstaining) progress.supportedAt = this.#now
    // A follower whose data folder was rolled back does not vote until it sees the other voters commit a new entry. If
    // the log is idle, append a no-op so that it can vote again.
    else if (progress.match === this.#log.lastIndex && progress.match === this.#log.commit && this.#transfer === null)
      this.#append({ kind: 'noop' }, 1)
    progress.unpause()
    if (progress.match < this.#sendLimit(message.from)) this.#sendAppend(message.from, progress, true)
    this.#maybeSendTimeoutNow()
  }

  onUnreachable(replica: ReplicaId): void {
    const progress = this.#progress.get(replica)
    if (progress?.state === 'replicate') progress.becomeProbe(progress.match + 1)
  }

  /** Handles the driver's report that a snapshot transfer is progressing or has failed. */
  onSnapshotReport(replica: ReplicaId, report: 'progressing' | 'failed'): void {
    const progress = this.#progress.get(replica)
    if (progress?.state !== 'snapshot') return
    if (report === 'progressing') progress.snapshotAt = this.#now
    else progress.becomeProbe(progress.match + 1)
  }

  /** Called when more of the leader's own log has become durable. */
  onStored(): void {
    this.#advanceCommit()
  }

  // Ticks and driver calls

  /** Advances time. Returns false if no majority has responded within `quorumTicks` (check-quorum). */
  tick(now: number): boolean {
    const { heartbeatTicks, electionTicks, observerTicks, snapshotTicks, quorumTicks } = this.#context.options
    this.#now = now
    if (this.#transfer !== null && now - this.#transfer.since >= electionTicks) this.#transfer = null
    const voters = this.#log.members.current.voters
    for (const [replica, progress] of this.#progress) {
      if (progress.state === 'snapshot' && now - progress.snapshotAt >= snapshotTicks)
        progress.becomeProbe(progress.match + 1)
      if (now - progress.lastActiveAt >= observerTicks && !voters.includes(replica)) this.#progress.delete(replica)
    }
    if (now - this.#lastHeartbeatAt >= heartbeatTicks) this.#broadcastHeartbeat()
    return highestValueReachedByMajority(this.#mapVoters((progress) => progress.supportedAt, now)) > now - quorumTicks
  }

  /** Queues the pending heartbeats and appends. */
  flush(): void {
    // Only voters confirm a read. Every broker's heartbeat is a read, so asking all replicas would cost quadratic time.
    if (this.#reads.begin()) this.#sendHeartbeats(this.#log.members.current.voters)
    for (const [replica, progress] of this.#progress)
      while (!this.#collectsEntries(replica, progress) && this.#sendAppend(replica, progress, false));
  }

  /**
   * Whether new entries wait until the replica has acknowledged the previous append. No commit waits for an observer,
   * so it receives a burst of small entries in a few messages. One that is far behind still gets a full pipeline.
   */
  #collectsEntries(replica: ReplicaId, { inflight, next }: FollowerProgress): boolean {
    if (inflight === 0 || this.#log.commit - next >= OBSERVER_COLLECTED_RECORDS_MAX) return false
    // A voter that has been removed must learn of it at once.
    const { index, voters } = this.#log.members.current
    return index < next && !voters.includes(replica)
  }

  /** Returns the ids of the reads that are confirmed and whose read index is applied. */
  takeReads(): readonly number[] {
    if (!this.#reads.waiting) return []
    return this.#reads.take(
      highestValueReachedByMajority(this.#mapVoters((progress) => progress.round, this.#reads.round)),
      this.#log.applied,
    )
  }

  dropReads(): readonly number[] {
    return this.#reads.drop()
  }

  /** Makes the most up-to-date voter campaign immediately. Called when this leader steps down. */
  nominate(): void {
    let best: ReplicaId | null = null
    for (const voter of this.#log.members.current.voters) {
      const match = this.#progress.get(voter)?.match ?? 0
      if (best === null || match > this.#progress.get(best)!.match) best = voter
    }
    if (best !== null) this.#context.send(best, { kind: 'timeout-now' })
  }

  #append(body: RaftEntryBody, count: number): RaftEntry {
    const entry: RaftEntry = { index: this.#log.lastIndex + 1, count, term: this.#context.term, body }
    this.#log.append([entry])
    return entry
  }

  /**
   * Only entries of the current term are committed by counting replicas. Older entries commit with them (Raft §5.4.2,
   * figure 8).
   */
  #advanceCommit(): void {
    const reached = highestValueReachedByMajority(this.#mapVoters((progress) => progress.match, this.#log.durable))
    if (reached <= this.#log.commit) return
    const countsOldTerms = NARU_INJECT_BUGS && isBugInjected('count-old-terms')
    if (!this.#log.matches(reached, this.#context.term) && !countsOldTerms) return
    this.#log.commitTo(reached)
    let done = 0
    while (done < this.#uncommitted.length && this.#uncommitted[done].last <= reached)
      this.#uncommittedBytes -= this.#uncommitted[done++].bytes
    this.#uncommitted.splice(0, done)
  }

  /**
   * Returns one value per voter. The value is `own` for the leader, and 0 for a voter whose progress is not tracked.
   */
  #mapVoters(value: (progress: FollowerProgress) => number, own: number): number[] {
    return this.#log.members.current.voters.map((voter) => {
      if (voter === this.#context.id) return own
      const progress = this.#progress.get(voter)
      return progress === undefined ? 0 : value(progress)
    })
  }

  #isCaughtUp(voter: ReplicaId): boolean {
    if (voter === this.#context.id) return true
    const progress = this.#progress.get(voter)
    if (progress === undefined || progress.abstaining || progress.match < this.#commitAtLastHeartbeat) return false
    return this.#now - progress.lastActiveAt < this.#context.options.electionTicks
  }

  #markActive(replica: ReplicaId): FollowerProgress | null {
    const progress = this.#progress.get(replica) ?? null
    if (progress === null) return null
    progress.lastActiveAt = this.#now
    if (!progress.abstaining) progress.supportedAt = this.#now
    return progress
  }

  #trackVoters(voters: readonly ReplicaId[]): void {
    const next = this.#log.lastIndex + 1
    for (const voter of voters)
      if (voter !== this.#context.id && !this.#progress.has(voter))
        this.#progress.set(voter, new FollowerProgress(next, this.#now, this.#context.options))
  }

  /** Returns the last index to send to a replica. Observers receive only committed entries, so they never truncate. */
  #sendLimit(replica: ReplicaId): number {
    return this.#log.members.current.voters.includes(replica) ? this.#log.lastIndex : this.#log.commit
  }

  #broadcastHeartbeat(): void {
    this.#lastHeartbeatAt = this.#now
    this.#commitAtLastHeartbeat = this.#log.commit
    this.#sendHeartbeats(this.#progress.keys())
  }

  #sendHeartbeats(replicas: Iterable<ReplicaId>): void {
    for (const replica of replicas) {
      const progress = this.#progress.get(replica)
      if (progress === undefined) continue
      const commit = Math.min(progress.match, this.#log.commit)
      this.#context.send(replica, { kind: 'heartbeat', commit, round: this.#reads.round })
    }
  }

  /**
   * Sends the next append. Returns true if it contained entries and more may be sent. With `sendIfEmpty`, also sends an
   * empty append to probe the follower's position.
   */
  #sendAppend(replica: ReplicaId, progress: FollowerProgress, sendIfEmpty: boolean): boolean {
    if (progress.paused) return false
    const limit = this.#sendLimit(replica)
    const prevIndex = progress.next - 1
    const prevTerm = this.#log.term(prevIndex)
    if (prevTerm === null || progress.next < this.#log.firstIndex) {
      this.#sendSnapshot(replica, progress)
      return false
    }
    const entries = this.#log.entries(progress.next, limit, this.#context.options.appendBytesMax)
    if (entries === null) return false
    const commit = this.#log.commit
    if (entries.length === 0 && !sendIfEmpty && progress.sentCommit >= commit && progress.state !== 'probe')
      return false
    let bytes = 0
    for (const entry of entries) bytes += entryBytes(entry)
    this.#context.send(replica, { kind: 'append', prevIndex, prevTerm, entries, commit })
    progress.sent(entries.length > 0 ? lastIndexOf(entries[entries.length - 1]) : prevIndex, bytes)
    progress.sentCommit = commit
    return entries.length > 0 && progress.state === 'replicate'
  }

  #sendSnapshot(replica: ReplicaId, progress: FollowerProgress): void {
    const head = this.#log.snapshot
    if (head === null) return
    progress.becomeSnapshot(head.index, this.#now)
    this.#context.send(replica, { kind: 'install', head })
  }

  #maybeSendTimeoutNow(): void {
    const transfer = this.#transfer
    if (transfer === null || transfer.isTimeoutNowSent) return
    if (!this.#log.members.current.voters.includes(transfer.to)) this.#transfer = null
    else if (this.#progress.get(transfer.to)?.match === this.#log.lastIndex) {
      transfer.isTimeoutNowSent = true
      this.#context.send(transfer.to, { kind: 'timeout-now' })
    }
  }
}
