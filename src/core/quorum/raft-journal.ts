// The journal of the metadata machine on a raft log: the runtime of core/machine appends records, and they are committed when a majority of
// voters has them on disk. Offsets are raft's indices, so the entries that raft makes itself (the first of a leadership, changes of the
// voters) take offsets too. This class translates between the two: raft's roles into leading and losing the lead, raft's commit index into
// a committed end.

import { assert, Slices } from '../base/index.ts'
import type { LogContext } from '../log/index.ts'
import type { Journal, JournalAppended, JournalListener, JournalRefusal, StoredRecord } from '../machine/index.ts'
import { NO_PEERS, type Peers, type Random } from '../ports/index.ts'
import {
  defaultRaftOptions,
  type DriverListener,
  lastIndexOf,
  RaftDriver,
  type RaftOptions,
  type ReplicaId,
  type SnapshotHead,
  type Standing,
} from '../raft/index.ts'
import { BatchBuilder, RecordReader } from '../record/index.ts'
import { RaftFolder } from './raft-folder.ts'
import { recordsBatch, storedOf } from './raft-records.ts'
import { RollbackFiles } from './rollback-files.ts'
import { refused, StartRefused } from './start.ts'

/** Raft counts its timeouts in these. */
const TICK_MS = 50
const READ_BYTES = 1 << 20
/** How long a stop waits for another voter to take over. */
const HAND_OVER_MS = 1_000

export interface RaftJournalOptions {
  readonly folder: string
  readonly replica: ReplicaId
  /** A fresh folder waits until a cluster takes it in. Otherwise it forms a cluster, as its only voter. */
  readonly joins: boolean
  /** This data folder has taken part before. */
  readonly isUsed: boolean
  readonly context: LogContext
  readonly random: Random
  readonly peers: Peers
  readonly halt: (why: string, error: unknown) => void
  /** Shorter timeouts, for tests. */
  readonly options?: RaftOptions
}

export class RaftJournal implements Journal, DriverListener {
  readonly driver: RaftDriver
  readonly #store: RaftFolder
  readonly #context: LogContext
  readonly #builder: BatchBuilder
  #listener: JournalListener | null = null
  #isLeading = false
  #term = 0
  /** The last leader that was known, also when there is none at present. */
  #leader: ReplicaId | null = null
  /** Times of appends never fall, whatever the clock does. */
  #appendedAtMax = 0
  /** Settles when a sole voter leads for the first time; `open` waits for it. */
  #first: { resolve: () => void; reject: (error: unknown) => void } | null = null
  /** Called with the leader each time it is another one. */
  onLeader: ((leader: ReplicaId) => void) | null = null
  /** Ends `handOver`, which waits for the end of this leadership. */
  #onEnd: (() => void) | null = null

  private constructor(setup: RaftJournalOptions, store: RaftFolder, rollback: RollbackFiles) {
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
   * Resolves when the log is open. A sole voter has no election to wait for: it leads, under a durable term, when this resolves,
   * unless its folder is a copy or was rolled back. Rejects with `StartRefused`.
   */
  static async open(setup: RaftJournalOptions): Promise<RaftJournal> {
    const { folder, replica, joins, isUsed, context, peers } = setup
    const store = await RaftFolder.open({ folder, replica, forms: joins ? [] : [replica], isUsed }, context)
    // A replica saves a term before it takes an entry of it, so this vote was put in the place of a newer one.
    if (store.vote().term < (store.term(store.lastIndex()) ?? 0))
      throw refused(`the vote file in ${folder} is older than the log`)
    const rollback = new RollbackFiles(folder, context, peers === NO_PEERS || store.lastIndex() === 0)
    if (peers !== NO_PEERS) await rollback.syncOrigin()
    const journal = new RaftJournal(setup, store, rollback)
    const leads = new Promise<void>((resolve, reject) => (journal.#first = { resolve, reject }))
    journal.driver.start(journal)
    const voters = journal.driver.raft?.voters
    if (voters?.length === 1 && voters[0] === replica && !journal.driver.wasRolledBack) await leads
    journal.#first = null
    return journal
  }

  /** The term this replica leads in, or has heard of. */
  get leaderEpoch(): number {
    return this.driver.raft?.term ?? this.#term
  }

  get isSole(): boolean {
    return false
  }

  get isLeading(): boolean {
    return this.#isLeading
  }

  /** On the leader behind all that was appended; elsewhere only what is committed counts. */
  get endOffset(): number {
    return this.#isLeading ? this.driver.raft!.lastIndex + 1 : this.committedEnd
  }

  get committedEnd(): number {
    return this.driver.committedEnd
  }

  /** The disk had no room, and nothing was committed since. */
  get isDiskFull(): boolean {
    return this.driver.isRefused
  }

  listen(listener: JournalListener): void {
    this.#listener = listener
  }

  /** Resolves with whether no other broker led when this was asked, which a majority has to say. Null: the sole voter knows at once. */
  confirm(): Promise<boolean> | null {
    return this.driver.confirm()
  }

  /** One decision is one entry. The leader-assigned header is made here, for raft replicates the bytes as they are. */
  append(records: readonly StoredRecord[]): JournalAppended | JournalRefusal {
    const raft = this.driver.raft
    if (!this.#isLeading || raft === null) return { kind: this.isDiskFull ? 'disk-full' : 'not-leading' }
    const { clock } = this.#context
    const nowMs = Math.max(clock.now(), this.#store.appendedAtMax, this.#appendedAtMax)
    const index = raft.lastIndex + 1
    const batch = recordsBatch(records, this.#builder, { index, term: raft.term, nowMs })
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

  /** Visits committed records, in slices: what they change may be large. Entries that raft made itself have none. */
  async read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void> {
    const { clock, codec } = this.#context
    const reader = new RecordReader()
    const slices = new Slices(clock)
    while (from < upTo) {
      const entries = await this.driver.entries(from, upTo - 1, READ_BYTES)
      assert(entries.length > 0, 'committed entries are never cut in two')
      for (const { body } of entries) {
        if (body.kind !== 'records') continue
        assert(reader.open(body.bytes, 0, codec), 'a checked batch can be read')
        for (let record = reader.next(); record !== null; record = reader.next()) visit(storedOf(record), record.offset)
        await slices.pause()
      }
      from = lastIndexOf(entries.at(-1)!) + 1
      if (from < upTo) await new Promise<void>((resolve) => clock.nextTurn(resolve))
    }
  }

  /** `records` make the state as it was before `nextOffset`. */
  saveSnapshot(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved' | 'disk-full'> {
    const raft = this.driver.raft
    const index = nextOffset - 1
    const term = raft?.termOf(index) ?? null
    // The log went on without this state: a snapshot was installed, or the disk was full and the state is being read again.
    if (raft === null || term === null || raft.appliedIndex < index) return Promise.resolve('saved')
    const head = { index, term, voters: raft.votersAt(index) }
    return this.#store.saveSnapshot(head, records, () => this.driver.snapshotMade(index))
  }

  /** Asks another voter to lead, before this broker stops. Resolves when this one does not lead any more, or when that takes too long. */
  async handOver(): Promise<void> {
    const { clock } = this.#context
    if (!this.#isLeading || !this.driver.handOver()) return
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(clock.monotonic() + HAND_OVER_MS, resolve)
      this.#onEnd = () => {
        cancel()
        resolve()
      }
    })
  }

  /** Stops leading at once. What is not committed by now has an unknown outcome. */
  giveUp(): void {
    this.#stopLeading('unknown')
  }

  close(): Promise<void> {
    this.#stopLeading('unknown')
    return this.driver.close()
  }

  // --- the driver ------------------------------------------------------------------------------------------------------

  /** A new term of the same leader counts as another leadership: what was appended in the one before may be lost. */
  onStanding(standing: Standing): void {
    if (standing.leader !== null && standing.leader !== this.#leader) {
      this.#leader = standing.leader
      this.onLeader?.(standing.leader)
    }
    const leads = standing.role === 'leader'
    // The stored voter set was outdated, so this replica may never lead. It continues its start as a follower.
    if (!leads && (standing.leader !== null || this.driver.wasRolledBack)) this.#first?.resolve()
    if (this.#isLeading && (!leads || standing.term !== this.#term)) this.#stopLeading('unknown')
    this.#term = standing.term
    if (!leads || this.#isLeading) return
    this.#isLeading = true
    this.#listener?.onLeading()
  }

  onCommitted(end: number): void {
    this.#listener?.onCommitted(end)
    if (this.#isLeading) this.#first?.resolve()
  }

  /** A snapshot of another broker has taken the place of the log. */
  onRestored({ index }: SnapshotHead): void {
    this.#listener?.onRestored(index + 1)
  }

  /** The disk had no room. `isElsewhere`: the entries may have reached other voters before, so their outcome is not known. */
  onRefused(isElsewhere: boolean): void {
    this.#first?.reject(new StartRefused('the disk is full: the metadata log cannot be written'))
    this.#stopLeading(isElsewhere ? 'unknown' : 'none')
  }

  /** `unknown`: what was appended and is not committed may be committed later, by another leader. */
  #stopLeading(outcome: 'none' | 'unknown'): void {
    if (!this.#isLeading) return
    this.#isLeading = false
    this.#onEnd?.()
    this.#listener?.onLost(this.committedEnd, outcome)
  }
}
