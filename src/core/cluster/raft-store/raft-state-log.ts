// Adapts Raft to the state log of the metadata state machine. The runtime in core/foundation/machine appends records, and they
// commit once a majority of voters has them on disk. Offsets are Raft indices, so Raft's own entries (a leader's no-op
// and voter changes) also take offsets. This class translates Raft roles into leadership events, and the commit index
// into a committed end offset.

import { assert, TimeSlicer, yieldToEventLoop } from '../../foundation/base/index.ts'
import type { LogContext } from '../../storage/log/index.ts'
import {
  RecordsReplacedError,
  type StateLog,
  type StateLogAppendResult,
  type StateLogListener,
  type StateLogRefusal,
  type StoredRecord,
} from '../../foundation/machine/index.ts'
import { NO_PEER_NETWORK, type PeerNetwork, type Random } from '../../foundation/ports/index.ts'
import {
  defaultRaftOptions,
  type RaftDriverListener,
  lastIndexOf,
  RaftDriver,
  type RaftOptions,
  type ReplicaId,
  type RaftSnapshotMetadata,
  type RaftSoftState,
} from '../raft/index.ts'
import { BatchBuilder, RecordReader } from '../../storage/record/index.ts'
import { DiskRaftStore } from './disk-raft-store.ts'
import { encodeRecordsBatch, copyStoredRecord } from './raft-records.ts'
import { DiskRollbackEvidenceStore } from './disk-rollback-evidence-store.ts'
import { unusableFolderError, StartupRefusedError } from './startup-checks.ts'

/** The duration of one Raft tick. */
const TICK_MS = 50
const READ_BYTES = 1 << 20
/** Maximum time that a shutdown waits for another voter to take over. */
const LEADER_TRANSFER_TIMEOUT_MS = 1_000
/** How long a leader waits for its last commits before it resigns. */
const LAST_COMMITS_TIMEOUT_MS = 1_000
const LAST_COMMITS_CHECK_INTERVAL_MS = 5

export interface RaftStateLogOptions {
  readonly folder: string
  readonly replica: ReplicaId
  /**
   * If true, a broker with a new data folder waits to be added to an existing cluster. Otherwise it forms a cluster as
   * the only voter.
   */
  readonly joins: boolean
  /** Whether this data folder has been used before. */
  readonly isUsed: boolean
  readonly context: LogContext
  readonly random: Random
  readonly peers: PeerNetwork
  readonly halt: (why: string, error: unknown) => void
  /** Overrides the Raft options, so that tests can use shorter timeouts. */
  readonly options?: RaftOptions
}

export class RaftStateLog implements StateLog, RaftDriverListener {
  readonly driver: RaftDriver
  readonly #store: DiskRaftStore
  readonly #context: LogContext
  readonly #builder: BatchBuilder
  #listener: StateLogListener | null = null
  #isLeading = false
  #term = 0
  /** The last known leader. It stays set while there is no leader. */
  #leader: ReplicaId | null = null
  /** The latest append timestamp. It keeps timestamps monotonic if the clock goes back. */
  #appendedAtMax = 0
  /** Settles when a sole voter first becomes leader. `open` waits for it. */
  #firstLeadership: { resolve: () => void; reject: (error: unknown) => void } | null = null
  /** Called with the new leader whenever the leader changes. */
  onLeader: ((leader: ReplicaId) => void) | null = null
  /** Resolves a pending `transferLeadership` when this leadership ends. */
  #onLeadershipEnd: (() => void) | null = null
  /** The number of `resign` calls that are waiting for commits. */
  #pendingResignations = 0

  private constructor(setup: RaftStateLogOptions, store: DiskRaftStore, rollback: DiskRollbackEvidenceStore) {
    const { replica, context, random, peers, halt, options = defaultRaftOptions } = setup
    this.#store = store
    this.#context = context
    this.#builder = new BatchBuilder(context.codec)
    this.driver = new RaftDriver({
      id: replica,
      store,
      rollback,
      options,
      tickMs: TICK_MS,
      random,
      clock: context.clock,
      codec: context.codec,
      events: context.events,
      peers,
      halt,
    })
  }

  /**
   * Opens the log. A standalone broker, or the founder of a cluster at its first start, is already the leader when this
   * resolves, and its term is durable. Rejects with `StartupRefusedError` if the folder is unusable.
   */
  static async open(setup: RaftStateLogOptions): Promise<RaftStateLog> {
    const { folder, replica, joins, isUsed, context, peers } = setup
    const store = await DiskRaftStore.open({ folder, replica, forms: joins ? [] : [replica], isUsed }, context)
    // A replica saves a term in its vote file before it accepts an entry of that term. If the log has a later term, the
    // vote file must have been replaced with an older copy.
    if (store.vote().term < (store.term(store.lastIndex()) ?? 0))
      throw unusableFolderError(`the vote file in ${folder} is older than the log`)
    const rollback = new DiskRollbackEvidenceStore(
      folder,
      context,
      peers === NO_PEER_NETWORK || store.lastIndex() === 0,
    )
    if (peers !== NO_PEER_NETWORK) await rollback.syncOrigin()
    const journal = new RaftStateLog(setup, store, rollback)
    const leads = new Promise<void>((resolve, reject) => (journal.#firstLeadership = { resolve, reject }))
    // A used folder may be a disk snapshot from before other voters were added. They reconnect within an election timeout.
    const mayLeadAtOnce = peers === NO_PEER_NETWORK || !isUsed
    journal.driver.start(journal, mayLeadAtOnce)
    const voters = journal.driver.raft?.voters
    if (mayLeadAtOnce && voters?.length === 1 && voters[0] === replica && !journal.driver.wasRolledBack) await leads
    journal.#firstLeadership = null
    return journal
  }

  /** The current Raft term. */
  get leaderEpoch(): number {
    return this.driver.raft?.term ?? this.#term
  }

  get isOnlyReplica(): boolean {
    return false
  }

  get isLeading(): boolean {
    return this.#isLeading
  }

  /** The log end offset on the leader, and the committed end offset on other replicas. */
  get endOffset(): number {
    return this.#isLeading ? this.driver.raft!.lastIndex + 1 : this.committedEnd
  }

  get committedEnd(): number {
    return this.driver.committedEnd
  }

  /** Whether a write failed because the disk was full and nothing has been committed since. */
  get isDiskFull(): boolean {
    return this.driver.isRefused
  }

  listen(listener: StateLogListener): void {
    this.#listener = listener
  }

  /**
   * Resolves to whether a majority confirms that this replica was the leader at the time of the call. Returns null for
   * a sole voter, which needs no confirmation.
   */
  confirm(): Promise<boolean> | null {
    return this.driver.confirm()
  }

  /**
   * Appends the records of one decision as one entry. The leader-assigned header is set here, because Raft replicates
   * the bytes unchanged.
   */
  append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal {
    const raft = this.driver.raft
    if (!this.#isLeading || raft === null) return { kind: this.isDiskFull ? 'disk-full' : 'not-leading' }
    if (this.#pendingResignations > 0 || !raft.voters.includes(raft.id)) return { kind: 'not-leading' }
    const { clock } = this.#context
    const nowMs = Math.max(clock.now(), this.#store.appendedAtMax, this.#appendedAtMax)
    const index = raft.lastIndex + 1
    const batch = encodeRecordsBatch(records, this.#builder, { index, term: raft.term, nowMs })
    const proposed = this.driver.propose(batch, records.length)
    switch (proposed.kind) {
      case 'proposed':
        assert(proposed.index === index && proposed.term === raft.term, 'a batch is stamped for its place')
        this.#appendedAtMax = nowMs
        return { kind: 'appended', baseOffset: index }
      case 'too-much-uncommitted':
        return { kind: 'overloaded' }
      case 'transferring':
      case 'not-leader':
        return { kind: 'not-leading' }
    }
  }

  async readSnapshot(visit: (record: StoredRecord) => void): Promise<number> {
    return this.#store.readSnapshot(visit)
  }

  /**
   * Visits committed records and yields to the event loop between slices, because applying them may be slow. Skips
   * Raft's own entries.
   */
  async read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void> {
    const { clock, codec } = this.#context
    const reader = new RecordReader()
    const slices = new TimeSlicer(clock)
    while (from < upTo) {
      const entries = await this.driver.entries(from, upTo - 1, READ_BYTES)
      if (entries === null) throw new RecordsReplacedError(`a snapshot has replaced the entry at ${from}`)
      assert(entries.length > 0, 'committed entries are never cut in two')
      for (const { body } of entries) {
        if (body.kind !== 'records') continue
        assert(reader.open(body.bytes, 0, codec), 'a checked batch can be read')
        for (let record = reader.next(); record !== null; record = reader.next())
          visit(copyStoredRecord(record), record.offset)
        await slices.pause()
      }
      from = lastIndexOf(entries.at(-1)!) + 1
      if (from < upTo) await yieldToEventLoop(clock)
    }
  }

  /** Saves a snapshot. `records` must rebuild the state up to `nextOffset` (exclusive). */
  saveSnapshot(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved' | 'disk-full'> {
    const raft = this.driver.raft
    const index = nextOffset - 1
    const term = raft?.termOf(index) ?? null
    // The state is outdated: a snapshot was installed, or the state is being reloaded after a full disk.
    if (raft === null || term === null || raft.appliedIndex < index) return Promise.resolve('saved')
    const head = { index, term, voters: raft.votersAt(index) }
    return this.#store.saveSnapshot(head, records, () => this.driver.onSnapshotCreated(index))
  }

  /**
   * Calls `stepDown` once the appended records are committed, or after a timeout, and refuses appends until then. A
   * replica that has stepped down cannot report the outcome of its appends.
   */
  async resign<Result>(stepDown: () => Result): Promise<Result> {
    const { clock } = this.#context
    const deadlineMs = clock.monotonic() + LAST_COMMITS_TIMEOUT_MS
    this.#pendingResignations++
    while (this.committedEnd < this.endOffset && clock.monotonic() < deadlineMs)
      await new Promise<void>((resolve) => clock.wakeAt(clock.monotonic() + LAST_COMMITS_CHECK_INTERVAL_MS, resolve))
    this.#pendingResignations--
    return stepDown()
  }

  /**
   * Transfers leadership to another voter before a shutdown. Resolves when this replica has stepped down, or after a
   * timeout.
   */
  async transferLeadership(): Promise<void> {
    const { clock } = this.#context
    if (!this.#isLeading || !(await this.resign(() => this.driver.transferLeadership()))) return
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(clock.monotonic() + LEADER_TRANSFER_TIMEOUT_MS, resolve)
      this.#onLeadershipEnd = () => {
        cancel()
        resolve()
      }
    })
  }

  /** Stops leading immediately. Uncommitted records have an unknown outcome. */
  giveUp(): void {
    this.#stopLeading('unknown')
  }

  close(): Promise<void> {
    this.#stopLeading('unknown')
    return this.driver.close()
  }

  // --- driver callbacks ----------------------------------------------------------------------------------------------

  /**
   * Handles a change of role, term or leader. If the same leader starts a new term, this counts as a leadership change,
   * because earlier uncommitted entries may be lost.
   */
  onSoftState(softState: RaftSoftState): void {
    if (softState.leader !== null && softState.leader !== this.#leader) {
      this.#leader = softState.leader
      this.onLeader?.(softState.leader)
    }
    const leads = softState.role === 'leader'
    // A replica that started as the sole voter may never become leader if its stored voter set was outdated. Stop
    // waiting for leadership, so that it finishes starting as a follower.
    if (!leads && (softState.leader !== null || this.driver.wasRolledBack)) this.#firstLeadership?.resolve()
    if (this.#isLeading && (!leads || softState.term !== this.#term)) this.#stopLeading('unknown')
    this.#term = softState.term
    if (!leads || this.#isLeading) return
    this.#isLeading = true
    this.#listener?.onLeading()
  }

  onCommitted(end: number): void {
    this.#listener?.onCommitted(end)
    if (this.#isLeading) this.#firstLeadership?.resolve()
  }

  /** Called after a snapshot from another broker has replaced the log. */
  onRestored({ index }: RaftSnapshotMetadata): void {
    this.#listener?.onRestored(index + 1)
  }

  /**
   * Called when the disk is full. If `mayBeReplicated`, other voters may have received the entries, so their outcome is
   * unknown.
   */
  onRefused(mayBeReplicated: boolean): void {
    this.#firstLeadership?.reject(new StartupRefusedError('the disk is full: the metadata log cannot be written'))
    this.#stopLeading(mayBeReplicated ? 'unknown' : 'none')
  }

  /** Ends the leadership. `unknown` means that another leader may still commit the uncommitted records. */
  #stopLeading(outcome: 'none' | 'unknown'): void {
    if (!this.#isLeading) return
    this.#isLeading = false
    this.#onLeadershipEnd?.()
    this.#listener?.onLost(this.committedEnd, outcome)
  }
}
