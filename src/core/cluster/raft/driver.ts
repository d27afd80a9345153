// Drives the Raft state machine. It executes each `RaftReady` in order and reports the results: the vote and the log go
// to a store, messages go to peers, and time arrives as ticks. One listener receives the committed end offset and reads
// the entries itself, so loading and following use the same code path.
//
// If the disk is full, all writes not yet reported as stored are lost. None of them was acknowledged, so the replica
// continues as after a crash, with a new state machine over the stored state.
//
// A sole voter without connected peers needs no ticks, which lets an idle broker sleep.

import { assert } from '../../foundation/base/index.ts'
import {
  type Clock,
  type Codec,
  type EventLogger,
  type Peer,
  InvalidPeerMessageError,
  type PeerNetwork,
  type Random,
} from '../../foundation/ports/index.ts'
import { type RaftEntry, lastIndexOf } from './log/entry.ts'
import { decodeRaftMessage, encodeRaftMessage } from './messages/message-codec.ts'
import type { RaftMessage } from './messages/message.ts'
import type { MembershipChange } from './membership.ts'
import type { RaftOptions } from './replica/options.ts'
import { Raft } from './replica/raft.ts'
import type { RaftReady, RaftSoftState } from './ready.ts'
import { SnapshotTransfer } from './replica/snapshot-transfer.ts'
import { nodeIdOf, type ReplicaId, replicaIdOf } from './replica-id.ts'
import type { RaftSnapshotMetadata } from './driver/storage.ts'
import type { RaftStore, RaftStoreListener, RollbackEvidenceStore } from './driver/store.ts'

export interface RaftDriverDeps {
  readonly id: ReplicaId
  readonly store: RaftStore
  readonly rollback: RollbackEvidenceStore
  readonly options: RaftOptions
  readonly tickMs: number
  readonly random: Random
  readonly clock: Clock
  readonly codec: Codec
  readonly events: EventLogger
  readonly peers: PeerNetwork
  readonly halt: (why: string, error: unknown) => void
}

/** Receives driver events. It is called from the event loop, never from within a call to the driver. */
export interface RaftDriverListener {
  onSoftState(softState: RaftSoftState): void
  /** All entries below `end` are committed and locally durable. */
  onCommitted(end: number): void
  /** An installed snapshot has replaced the log. All entries that the snapshot covers are committed. */
  onRestored(head: RaftSnapshotMetadata): void
  /** The disk is full. If `mayBeReplicated`, the proposed entries may have reached another voter. */
  onRefused(mayBeReplicated: boolean): void
}

/** How long a sole voter waits before it starts another election after the disk was full. */
const DISK_FULL_RETRY_MS = 1_000

/** A tick that is this late shows that the process was paused. */
const PAUSE_MS_MIN = 1_000

/**
 * A follower's election timeout is this many times longer while large records congest one of its links. The network then
 * delays or drops packets of the control channel too, and a retransmission takes most of the usual timeout.
 */
const CONGESTED_TIMEOUT_FACTOR = 4

const ELECTION_KINDS: ReadonlySet<RaftMessage['kind']> = new Set(['pre-vote', 'pre-vote-reply', 'vote', 'vote-reply'])
const LOG_START = { index: 0, term: 0 }

export class RaftDriver implements RaftStoreListener {
  readonly #dependencies: RaftDriverDeps
  readonly #transfer: SnapshotTransfer
  #listener: RaftDriverListener | null = null
  /** Null before `start`, after `close`, and while the store recovers from a full disk. */
  #raft: Raft | null = null
  readonly #connected = new Set<ReplicaId>()
  #committedEnd = 0
  #isRefused = false
  #isClosed = false
  #isPumpDue = false
  #isPumping = false
  #cancelTick: (() => void) | null = null
  #tickDueAtMs = 0
  #tickCount = 0
  #resumedAtMs = -Infinity
  /**
   * Callbacks of leadership checks whose ReadIndex request has not started yet. When it starts, they move to `#reads`
   * under its read id.
   */
  #pendingConfirmations: ((leads: boolean) => void)[] = []
  readonly #reads = new Map<number, (leads: boolean) => void>()
  #entryWaiters: (() => void)[] = []
  #reportsToWitnesses = false
  #isRollbackLogged = false
  #wasRolledBack = false
  /** Whether a broker is unfit to receive the leadership in a transfer. */
  isUnfit: (nodeId: number) => boolean = () => false

  constructor(dependencies: RaftDriverDeps) {
    this.#dependencies = dependencies
    const { store, peers, events } = dependencies
    this.#transfer = new SnapshotTransfer({
      store,
      peers,
      events,
      onReceived: (message) => this.#step(message),
      onFailed: (error) => dependencies.halt('failed to store a received metadata snapshot', error),
      onSent: (to, outcome) => {
        this.#raft?.snapshotReport(replicaOf(to), outcome)
        this.#pump()
      },
    })
  }

  /** Without `mayLeadAtOnce`, a sole voter waits for its election timeout like any other. */
  start(listener: RaftDriverListener, mayLeadAtOnce: boolean): void {
    const { store, peers } = this.#dependencies
    this.#listener = listener
    store.listen(this)
    this.#boot()
    if (this.#isSoleVoter && mayLeadAtOnce) this.campaign()
    peers.listen('raft', {
      onMessage: (from, bytes) => this.#onMessage(from, bytes),
      onUp: (peer) => this.#onUp(replicaOf(peer)),
      onDown: (peer) => this.#onDown(replicaOf(peer)),
    })
    peers.listen('snapshot', { onMessage: (from, bytes) => this.#transfer.onMessage(from, bytes) })
    this.#pump()
  }

  /** The Raft state machine. Null before `start`, after `close`, and while the store recovers from a full disk. */
  get raft(): Omit<Raft, 'step' | 'tick' | 'ready' | 'stored' | 'applied' | 'voteSaved'> | null {
    return this.#raft
  }

  get committedEnd(): number {
    return this.#committedEnd
  }

  /** Whether a write failed because the disk was full and nothing has been committed since. */
  get isRefused(): boolean {
    return this.#isRefused
  }

  /**
   * True if this process found evidence that its data folder was copied or rolled back. It stays true after the replica
   * has caught up.
   */
  get wasRolledBack(): boolean {
    return this.#wasRolledBack
  }

  /** Starts to list the voters in pre-votes. Call this once every broker can decode that list. */
  shareVoters(): void {
    this.#dependencies.rollback.shareVoters()
  }

  /** Starts to report each commit to the other voters. Call this once every broker can decode `witness` messages. */
  reportToWitnesses(): void {
    if (this.#reportsToWitnesses) return
    this.#reportsToWitnesses = true
    this.#reportCommit()
  }

  /** How long this process has run since it was last paused. */
  get msSincePause(): number {
    const nowMs = this.#dependencies.clock.monotonic()
    return this.#cancelTick !== null && nowMs - this.#tickDueAtMs >= PAUSE_MS_MIN ? 0 : nowMs - this.#resumedAtMs
  }

  get isLeading(): boolean {
    return this.#raft?.role === 'leader'
  }

  /** Whether this replica is currently the only voter. */
  get #isSoleVoter(): boolean {
    const voters = this.#raft?.voters
    return voters?.length === 1 && voters[0] === this.#dependencies.id
  }

  campaign(): void {
    this.#raft?.campaign()
    this.#pumpSoon()
  }

  /** Proposes an entry on the leader. Proposals made during one event-loop tick are sent together in the next tick. */
  propose(bytes: Uint8Array, count: number): ReturnType<Raft['propose']> {
    assert(this.#raft !== null, 'only a leader proposes')
    const proposed = this.#raft.propose(bytes, count)
    this.#pumpSoon()
    return proposed
  }

  changeMembership(change: MembershipChange): ReturnType<Raft['changeMembership']> {
    if (this.#raft === null) return { kind: 'not-leader', leader: null }
    const changed = this.#raft.changeMembership(change)
    this.#pumpSoon()
    return changed
  }

  transfer(to: ReplicaId): ReturnType<Raft['transfer']> {
    if (this.#raft === null) return { kind: 'not-leader', leader: null }
    const started = this.#raft.transfer(to)
    this.#pumpSoon()
    return started
  }

  /**
   * Reports that a broker's process has exited. If it was the leader, an election starts without waiting for the
   * timeout.
   */
  reportProcessExit(nodeId: number): void {
    const leader = this.#raft?.leader ?? null
    if (leader === null || nodeIdOf(leader) !== nodeId) return
    this.#raft!.reportProcessExit(leader)
    this.#pump()
  }

  /**
   * Transfers leadership to the most up-to-date connected voter, which avoids an election timeout. Returns false if no
   * transfer started.
   */
  transferLeadership(): boolean {
    const raft = this.#raft
    if (raft?.role !== 'leader') return false
    let best: ReplicaId | null = null
    for (const voter of this.#successors(raft)) {
      const match = raft.progressOf(voter)?.match ?? 0
      if (best === null || match > (raft.progressOf(best)?.match ?? 0)) best = voter
    }
    return best !== null && this.transfer(best).kind === 'started'
  }

  /** Whether the fit voters could elect one of themselves without the vote, and thus the disk, of this replica. */
  isReplaceable(isUnfit = this.isUnfit): boolean {
    return this.#raft !== null && 2 * this.#successors(this.#raft, isUnfit).length > this.#raft.voters.length
  }

  /** Whether the other connected voters make up a majority. */
  get hasMajorityOfOthers(): boolean {
    const voters = this.#raft?.voters ?? []
    return 2 * voters.filter((voter) => this.#connected.has(voter)).length > voters.length
  }

  #successors(raft: Raft, isUnfit = this.isUnfit): ReplicaId[] {
    return raft.voters.filter(
      (voter) => this.#connected.has(voter) && raft.progressOf(voter)?.abstaining !== true && !isUnfit(nodeIdOf(voter)),
    )
  }

  /**
   * Resolves to whether a majority confirms that this replica was the leader at the time of the call. Returns null if
   * it is the sole voter and needs no confirmation.
   */
  confirm(): Promise<boolean> | null {
    if (!this.isLeading) return Promise.resolve(false)
    if (this.#isSoleVoter) return null
    this.#pumpSoon()
    return new Promise((resolve) => this.#pendingConfirmations.push(resolve))
  }

  /**
   * Reads complete entries starting at `from`, up to about `bytesMax`. Waits while the store recovers from a full disk
   * or installs a snapshot. Resolves to null if a stored snapshot has replaced the entry at `from`.
   */
  async entries(from: number, upTo: number, bytesMax: number): Promise<readonly RaftEntry[] | null> {
    const { store } = this.#dependencies
    for (;;) {
      if (this.#isClosed) throw new Error('the log is closed')
      const raft = this.#raft
      const isReplaced = raft !== null && from < raft.firstIndex
      if (isReplaced && from <= (store.snapshot()?.index ?? 0)) return null
      if (isReplaced && from < store.firstIndex()) throw new Error(`the entry at ${from} is no longer in the log`)
      const entries = isReplaced ? null : (raft?.entries(from, upTo, bytesMax) ?? null)
      if (entries !== null) return entries
      await new Promise<void>((resolve) => this.#entryWaiters.push(resolve))
    }
  }

  /** Reports that a snapshot was stored. The snapshot includes the entries up to `index`. */
  onSnapshotCreated(index: number): void {
    // If the Raft state machine was recreated after a full disk, it may not have applied the log up to `index` yet.
    if (this.#raft !== null && index <= this.#raft.appliedIndex) this.#raft.onSnapshotCreated(index)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#cancelTick?.()
    this.#cancelTick = null
    this.#discardRaft()
    await this.#dependencies.store.close()
  }

  // --- store callbacks -----------------------------------------------------------------------------------------------

  onStored(seq: number): void {
    this.#raft?.stored(seq)
    this.#pump()
  }

  onEntriesAvailable(): void {
    this.#wakeEntryWaiters()
    this.#pump()
  }

  onRefused(): void {
    if (this.#isClosed || this.#raft === null) return
    const mayBeReplicated = !this.#isSoleVoter
    this.#isRefused = true
    this.#discardRaft()
    this.#listener!.onRefused(mayBeReplicated)
    const { store, clock, halt } = this.#dependencies
    store.settled().then(
      () => {
        if (this.#isClosed) return
        const reportedEnd = this.#committedEnd
        this.#boot()
        // The store may have finished installing a snapshot, which no state machine was there to report.
        if (this.#committedEnd > reportedEnd) this.#listener!.onCommitted(this.#committedEnd)
        clock.wakeAt(clock.monotonic() + DISK_FULL_RETRY_MS, () => this.#retry())
        this.#pump()
      },
      (error: unknown) => halt('failed to truncate the metadata log', error),
    )
  }

  #retry(): void {
    if (!this.#isClosed && this.#isSoleVoter) this.campaign()
  }

  #boot(): void {
    const { id, store, options, random } = this.#dependencies
    this.#raft = new Raft({ id, storage: store, options, random })
    if (this.#dependencies.rollback.isRolledBack) this.#raft.suspectRollback('copied-folder')
    this.#raft.contact([...this.#connected])
    this.#committedEnd = Math.max(this.#committedEnd, this.#raft.commitIndex + 1)
    this.#wakeEntryWaiters()
  }

  /** Discards the current state machine and fails its pending reads. */
  #discardRaft(): void {
    this.#raft = null
    this.#failReads()
    this.#wakeEntryWaiters()
  }

  // --- peers and ticks -----------------------------------------------------------------------------------------------

  #onMessage(peer: Peer, bytes: Uint8Array): void {
    const message = decodeRaftMessage(bytes, this.#dependencies.codec)
    if (message === null || message.from !== replicaOf(peer)) {
      throw new InvalidPeerMessageError('the Raft message is invalid or names the wrong sender')
    }
    const raft = this.#raft
    if (raft === null || message.to !== this.#dependencies.id) return
    const error = raft.validateMessage(message)
    if (error !== null) throw new InvalidPeerMessageError(`${message.kind}: ${error}`)
    if (message.kind === 'witness') this.#dependencies.rollback.witness(message.from, message.stored)
    const isWanted =
      message.kind === 'install' &&
      message.term >= raft.term &&
      message.head.index > raft.commitIndex &&
      raft.termOf(message.head.index) !== message.head.term
    if (isWanted) this.#transfer.onOffer(message, peer.nodeId)
    else this.#step(message)
  }

  #step(message: RaftMessage): void {
    // Validate again, because the leader may have changed during a snapshot transfer.
    if (this.#raft === null || this.#raft.validateMessage(message) !== null) return
    this.#raft.step(message)
    this.#pump()
  }

  #onUp(replica: ReplicaId): void {
    this.#connected.add(replica)
    this.#sendWitness(replica)
    this.#raft?.contact([replica])
    this.#raft?.observe(replica)
    this.#pump()
  }

  #onDown(replica: ReplicaId): void {
    this.#connected.delete(replica)
    this.#raft?.unreachable(replica)
    this.#pump()
  }

  #send(message: RaftMessage): void {
    const { peers, codec, rollback } = this.#dependencies
    // Send the `witness` message first. The channel delivers in order, so a voter learns that its data folder was
    // rolled back before it handles the election message.
    if (ELECTION_KINDS.has(message.kind)) this.#sendWitness(message.to)
    const decodable =
      message.kind === 'pre-vote' && !rollback.sharesVoters ? { ...message, voters: undefined } : message
    const sent = peers.send(nodeIdOf(message.to), 'control', 'raft', [encodeRaftMessage(decodable, codec)])
    if (!sent && message.kind === 'append') this.#raft?.unreachable(message.to)
  }

  #sendWitness(to: ReplicaId): void {
    const { id, rollback } = this.#dependencies
    const raft = this.#raft
    const seen = rollback.witnessed(to)
    // If a voter has sent a `witness` message, it can also decode one. Such a voter may receive one even if this broker
    // has not loaded the feature level yet.
    if (raft === null || (seen === null && !this.#reportsToWitnesses)) return
    if (to === id || !raft.voters.includes(to) || !raft.voters.includes(id)) return
    this.#send({ from: id, to, term: 0, kind: 'witness', stored: raft.committedPosition, seen: seen ?? LOG_START })
  }

  #reportCommit(): void {
    if (!this.#reportsToWitnesses) return
    for (const voter of this.#raft?.voters ?? []) if (this.#connected.has(voter)) this.#sendWitness(voter)
  }

  /** A replica abstains from voting if its data folder was rolled back. Persists and logs each change of that state. */
  #noteRollback(): void {
    if (this.#raft === null) return
    const { rollback, events } = this.#dependencies
    const { rollbackEvidence: evidence, lastIndex } = this.#raft
    if ((evidence !== null) === this.#isRollbackLogged) return
    this.#isRollbackLogged = evidence !== null
    this.#wasRolledBack = true
    rollback.setRolledBack(evidence !== null)
    if (evidence === null) events.info('metadata-caught-up', { lastIndex })
    else events.warn('metadata-rolled-back', { evidence, lastIndex })
  }

  get #isCongestedFollower(): boolean {
    const leader = this.#raft?.leader ?? null
    if (leader === null || !this.#connected.has(leader)) return false
    return this.#connected.values().some((replica) => this.#dependencies.peers.isCongested(nodeIdOf(replica)))
  }

  #setTick(): void {
    const needsTime = this.#raft !== null && !(this.isLeading && this.#isSoleVoter && this.#connected.size === 0)
    if (!needsTime || this.#cancelTick !== null) return
    const { clock, tickMs } = this.#dependencies
    this.#tickDueAtMs = clock.monotonic() + tickMs
    // Process queued messages before the Raft tick. Otherwise a stalled event loop could cause a false timeout.
    this.#cancelTick = clock.wakeAt(this.#tickDueAtMs, () =>
      clock.yieldToEventLoop(() => {
        if (this.#isClosed) return
        if (this.msSincePause === 0) this.#resumedAtMs = clock.monotonic()
        this.#cancelTick = null
        this.#tickCount++
        const isCopiedSoleVoter = this.#isSoleVoter && this.#raft?.rollbackEvidence === 'copied-folder'
        if (isCopiedSoleVoter && this.#dependencies.peers.awaitSeeds?.() === true) this.#raft?.awaitOtherVoters()
        if (this.#tickCount % CONGESTED_TIMEOUT_FACTOR === 0 || !this.#isCongestedFollower) this.#raft?.tick()
        this.#pump()
      }),
    )
  }

  // --- processing `RaftReady`
  // --------------------------------------------------------------------------------------------

  #pumpSoon(): void {
    if (this.#isPumpDue) return
    this.#isPumpDue = true
    this.#dependencies.clock.yieldToEventLoop(() => {
      this.#isPumpDue = false
      this.#pump()
    })
  }

  #pump(): void {
    if (this.#isPumping || this.#isClosed) return
    this.#isPumping = true
    try {
      this.#noteRollback()
      this.#beginReads()
      for (let raft = this.#raft, ready = raft?.ready(); raft !== null && ready; ready = raft.ready()) {
        this.#processReady(raft, ready)
        if ((raft = this.#raft) === null) break
        this.#beginReads()
      }
    } finally {
      this.#isPumping = false
    }
    this.#setTick()
  }

  #processReady(raft: Raft, ready: RaftReady): void {
    const { store } = this.#dependencies
    const listener = this.#listener!
    this.#noteRollback()
    if (ready.softState !== null) {
      if (ready.softState.role !== 'leader') this.#failReads()
      // Non-voters take no part in an election. Without this, each would search for the new leader after a timeout.
      else for (const replica of this.#connected) raft.observe(replica)
      const { role, term } = ready.softState
      if (role === 'candidate' && !this.#isSoleVoter) this.#dependencies.events.info('election-started', { term })
      listener.onSoftState(ready.softState)
    }
    if (ready.vote !== null) this.#saveVote(raft, ready.vote)
    for (const write of ready.writes) {
      if (write.kind === 'append') store.append(write.seq, write.entries)
      else store.install(write.seq, write.head)
    }
    for (const message of ready.messages) this.#send(message)
    if (ready.restore !== null) {
      raft.applied(ready.restore.index)
      this.#committedEnd = Math.max(this.#committedEnd, ready.restore.index + 1)
      listener.onRestored(ready.restore)
      this.#wakeEntryWaiters()
    }
    const last = ready.committed.at(-1)
    if (last !== undefined) {
      raft.applied(lastIndexOf(last))
      this.#isRefused = false
      if (lastIndexOf(last) >= this.#committedEnd) {
        this.#committedEnd = lastIndexOf(last) + 1
        this.#reportCommit()
        listener.onCommitted(this.#committedEnd)
      }
    }
    for (const id of ready.reads) this.#resolveRead(id, true)
    for (const id of ready.droppedReads) this.#resolveRead(id, false)
  }

  #saveVote(raft: Raft, vote: NonNullable<RaftReady['vote']>): void {
    this.#dependencies.store.saveVote(vote).then(
      () => {
        if (raft !== this.#raft) return
        raft.voteSaved()
        this.#pump()
      },
      (error: unknown) => this.#dependencies.halt('failed to persist the Raft vote', error),
    )
  }

  // --- reads ---------------------------------------------------------------------------------------------------------

  #beginReads(): void {
    if (this.#pendingConfirmations.length === 0 || this.#raft?.established !== true) return
    for (const resolve of this.#pendingConfirmations.splice(0)) {
      const reading = this.#raft.readIndex()
      if (reading.kind === 'reading') this.#reads.set(reading.id, resolve)
      else resolve(false)
    }
  }

  #resolveRead(id: number, leads: boolean): void {
    this.#reads.get(id)?.(leads)
    this.#reads.delete(id)
  }

  #failReads(): void {
    for (const resolve of this.#pendingConfirmations.splice(0)) resolve(false)
    for (const resolve of this.#reads.values()) resolve(false)
    this.#reads.clear()
  }

  #wakeEntryWaiters(): void {
    for (const resolve of this.#entryWaiters.splice(0)) resolve()
  }
}

function replicaOf({ nodeId, directoryId }: Peer): ReplicaId {
  return replicaIdOf(nodeId, directoryId)
}
