// Group commit for all logs on one event loop. It makes appended batches durable in shared rounds, and owns the shared
// read buffers.
//
//   append → dirty → next tick: each dirty log writes once to the page cache → no arrivals? → sync → acknowledge
//
// A round collects writes until a tick brings no new ones, for at most four ticks. While one round syncs, the next one
// collects. A batch is acknowledged after the round has synced its files and all folders with new entries. A failed
// sync is never retried, because unwritten pages may be marked clean afterwards. Instead, acknowledgements stop and
// `halt` is called.
//
// The journal syncs any number of segments at once, but new files and folders each cost a sync. A round therefore takes
// only a few logs that have them, from each topic in turn, and the others wait for later rounds. Creating a file
// also holds the event loop, so those logs take turns for their writes in the same way.

import { BufferOwners } from '../../foundation/base/index.ts'
import {
  type Clock,
  type Counter,
  type Disk,
  DiskError,
  type DiskFile,
  type Histogram,
  type Meter,
} from '../../foundation/ports/index.ts'
import { TOPICS_FOLDER } from './data-folder.ts'
import { ReadBuffer } from './read-buffer.ts'
import { TurnQueue } from './turn-queue.ts'

export interface GroupCommitMember {
  /** The members in one parent folder, such as the partitions of a topic, share a turn. */
  readonly folder: string
  /** Whether `write` is likely to create or open files. */
  readonly opensFiles: boolean
  /** Whether `beginSync` would add a file or folder that the disk must sync separately. */
  readonly needsOwnSync: boolean
  /**
   * Writes pending batches to the page cache. `gather` is a scratch buffer for coalescing small batches. With `mayDefer`,
   * the member may leave some for the next tick, and then adds itself again.
   */
  write(gather: Uint8Array, mayDefer: boolean): void
  /** Adds the files and folders with unsynced writes to `round`. Returns false if there is nothing to sync. */
  beginSync(round: GroupCommitRound): boolean
  /** Called when the round's sync has succeeded, so that the member can acknowledge its batches. */
  onSynced(): void
  /**
   * Called one event-loop tick after all members have acknowledged their batches. Use it for work that should not delay
   * responses.
   */
  settle(): void
  /** Called after a fatal error. No further round will run. */
  abandon(error: unknown): void
}

export interface GroupCommitRound {
  readonly files: DiskFile[]
  readonly folders: Set<string>
}

const ROUND_TICKS_MAX = 4
/** Maximum number of members in a round that need their own syncs. */
const OWN_SYNC_MEMBERS_MAX = 16
/** Maximum number of members in a round whose writes open files. */
const OPENING_MEMBERS_MAX = 8
const GATHER_BYTES = 256 * 1024

export class GroupCommit {
  /** Shared buffer for synchronous reads. Its contents are valid until the reader yields. */
  readonly readBuffer = new ReadBuffer()
  /** Shared buffer for reads that return only a filtered part of the batches. */
  readonly filteredReadBuffer = new ReadBuffer()
  /** The owners of the received buffers that contain appended batches. */
  readonly buffers: BufferOwners
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #halt: (why: string, error: unknown) => void
  readonly #syncSeconds: Histogram
  readonly #syncedFiles: Counter
  readonly #gather = new Uint8Array(GATHER_BYTES)
  /** Members with pending writes, in arrival order. */
  #dirty = new Set<GroupCommitMember>()
  #spare = new Set<GroupCommitMember>()
  /** Members whose batches are written to the page cache and are waiting for the next sync. */
  #written = new Set<GroupCommitMember>()
  /** Written members that need their own syncs. */
  readonly #queuedSyncs = new TurnQueue<GroupCommitMember>()
  /** Members whose writes open files, and wait for a later round. */
  readonly #queuedWrites = new TurnQueue<GroupCommitMember>()
  /** The number of such members that were admitted to the round that is collecting. */
  #openingCount = 0
  readonly #turnWatchers = new Set<() => void>()
  #syncing: GroupCommitMember[] = []
  #isSyncing = false
  #syncEndedMs = -Infinity
  /** Members that have acknowledged their batches and are waiting for their `settle` call. */
  #acknowledged: GroupCommitMember[] = []
  #isTickScheduled = false
  #isImmediate = false
  #ticks = 0
  #failure: { error: unknown } | null = null
  /** Callbacks that are waiting for the end of a round. */
  readonly #watchers = new Set<() => void>()
  /** Callbacks that append batches at the start of the next tick. */
  #lateAppends: (() => void)[] = []
  #idle: { resolve: () => void; reject: (error: unknown) => void }[] = []

  constructor(
    disk: Disk,
    clock: Clock,
    meter: Meter,
    halt: (why: string, error: unknown) => void,
    buffers = new BufferOwners(),
  ) {
    this.buffers = buffers
    this.#disk = disk
    this.#clock = clock
    this.#halt = halt
    this.#syncSeconds = meter.histogram('naru_log_sync_seconds')
    this.#syncedFiles = meter.counter('naru_log_synced_files_total')
  }

  /** The fatal error that stopped the group commit, or null. */
  get failure(): { readonly error: unknown } | null {
    return this.#failure
  }

  /** The monotonic time at which the last write or sync ended, or infinity if a write or sync is pending. */
  get quietSinceMs(): number {
    return this.#isQuiet() ? this.#syncEndedMs : Infinity
  }

  /** Schedules a member for the next round. The member must have data to write or sync. */
  add(member: GroupCommitMember): void {
    if (this.#failure !== null) {
      member.abandon(this.#failure.error)
      return
    }
    if (!member.opensFiles || this.#dirty.has(member)) {
      this.#dirty.add(member)
    } else if (this.#queuedWrites.isEmpty && this.#openingCount < OPENING_MEMBERS_MAX) {
      this.#openingCount++
      this.#dirty.add(member)
    } else {
      this.#queuedWrites.add(member)
    }
    this.#scheduleTick()
  }

  /** Whether the member's write is waiting for its turn. If so, `onTurn` is called once when the queue advances. */
  watchQueuedWrite(member: GroupCommitMember, onTurn: () => void): boolean {
    if (!this.#queuedWrites.has(member)) return false
    this.#turnWatchers.add(onTurn)
    return true
  }

  /** Calls `append` at the start of the next tick, so that its batches are written in that same tick. */
  beforeNextWrite(append: () => void): void {
    this.#lateAppends.push(append)
    this.#scheduleTick()
  }

  /**
   * Runs `append` and writes its batches immediately, except those that must wait for their turn. The sync also starts
   * immediately, unless one is already in progress.
   */
  commitImmediately(append: () => void): void {
    this.#isImmediate = true
    try {
      append()
    } finally {
      this.#isImmediate = false
      if (this.#failure === null && this.#dirty.size > 0 && this.#writeDirty() && !this.#isSyncing) this.#startSync()
      if (!this.#queuedWrites.isEmpty) this.#scheduleTick()
    }
  }

  /**
   * Calls `run` once, after the next round's batches are acknowledged. `run` must be brief. Returns a function that
   * cancels the call.
   */
  afterRound(run: () => void): () => void {
    this.#watchers.add(run)
    return () => void this.#watchers.delete(run)
  }

  /** Resolves when nothing is pending; rejects when a sync has failed. */
  idle(): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure.error)
    if (this.#isQuiet()) return Promise.resolve()
    return new Promise((resolve, reject) => this.#idle.push({ resolve, reject }))
  }

  /**
   * Syncs files and folders outside a round. As in a round, a failure halts the broker, and the promise rejects. Thousands
   * of partitions may do this at once, so their syncs run in the background.
   */
  async syncNow(files: readonly DiskFile[], folders: readonly string[]): Promise<void> {
    const isBackground = (files[0]?.path ?? folders[0] ?? '').startsWith(TOPICS_FOLDER)
    try {
      if (files.length > 0) await this.#disk.sync(files, isBackground)
      for (const folder of folders) await this.#disk.syncFolder(folder, isBackground)
    } catch (error) {
      this.fail('an fsync failed', error)
    }
    if (this.#failure === null) return
    // A halted process has no next tick, so the caller does not resume even if `halt` returns, as in a simulation.
    await new Promise<void>((resolve) => this.#clock.yieldToEventLoop(resolve))
    throw this.#failure.error
  }

  /** Writes a member's pending batches without waiting for the next tick, for example to serve a read. */
  writeNow(member: GroupCommitMember, mayDefer = false): boolean {
    try {
      member.write(this.#gather, mayDefer)
      return true
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      this.fail('a write failed', error)
      return false
    }
  }

  fail(why: string, error: unknown): void {
    if (this.#failure !== null) return
    this.#failure = { error }
    const members = new Set([...this.#dirty, ...this.#written, ...this.#syncing, ...this.#acknowledged])
    for (const queue of [this.#queuedWrites, this.#queuedSyncs]) queue.moveTo(members, Infinity)
    this.#dirty.clear()
    this.#written.clear()
    this.#syncing = []
    this.#halt(why, error)
    for (const member of members) member.abandon(error)
    for (const waiter of this.#idle.splice(0)) waiter.reject(error)
  }

  #scheduleTick(): void {
    if (this.#isTickScheduled || this.#isImmediate) return
    this.#isTickScheduled = true
    this.#clock.yieldToEventLoop(() => this.#tick())
  }

  #tick(): void {
    if (this.#lateAppends.length > 0) for (const append of this.#lateAppends.splice(0)) append()
    this.#isTickScheduled = false
    if (this.#failure !== null) return
    if (this.#acknowledged.length > 0) {
      for (const run of this.#watchers) run()
      this.#watchers.clear()
    }
    for (const member of this.#acknowledged.splice(0)) member.settle()
    if (!this.#queuedWrites.isEmpty && this.#openingCount < OPENING_MEMBERS_MAX) this.#admitQueuedWrites()
    const isQuiet = this.#dirty.size === 0
    if (!isQuiet && !this.#writeDirty()) return
    // Writes that arrive during a sync accumulate until it ends.
    if (this.#isSyncing) return
    this.#ticks++
    if (!isQuiet && this.#ticks < ROUND_TICKS_MAX) this.#scheduleTick()
    else this.#startSync()
  }

  #admitQueuedWrites(): void {
    this.#openingCount += this.#queuedWrites.moveTo(this.#dirty, OPENING_MEMBERS_MAX - this.#openingCount)
    const watchers = [...this.#turnWatchers]
    this.#turnWatchers.clear()
    for (const onTurn of watchers) onTurn()
  }

  #writeDirty(): boolean {
    const arrived = this.#dirty
    this.#dirty = this.#spare
    this.#spare = arrived
    for (const member of arrived) {
      if (!this.writeNow(member, true)) return false
      this.#written.add(member)
    }
    arrived.clear()
    return true
  }

  /** Queues the written members that need their own syncs, and returns those whose turn has come to `#written`. */
  #limitOwnSyncs(): void {
    for (const member of this.#written) {
      if (!member.needsOwnSync) continue
      this.#written.delete(member)
      this.#queuedSyncs.add(member)
    }
    this.#queuedSyncs.moveTo(this.#written, OWN_SYNC_MEMBERS_MAX)
  }

  #startSync(): void {
    if (this.#written.size > OWN_SYNC_MEMBERS_MAX || !this.#queuedSyncs.isEmpty) this.#limitOwnSyncs()
    this.#ticks = 0
    this.#openingCount = 0
    const round: GroupCommitRound = { files: [], folders: new Set() }
    const idle: GroupCommitMember[] = []
    for (const member of this.#written) (member.beginSync(round) ? this.#syncing : idle).push(member)
    this.#written.clear()
    for (const member of idle) member.settle()
    if (this.#syncing.length === 0) return this.#continueOrIdle()
    this.#isSyncing = true
    this.#syncedFiles.add(round.files.length)
    const startedMs = this.#clock.monotonic()
    // Do not use `catch`: an exception from an acknowledgement is a broken invariant and must not count as a failed
    // sync.
    void this.#sync(round).then(
      () => this.#endSync(startedMs),
      (error: unknown) => this.fail('an fsync failed', error),
    )
  }

  async #sync({ files, folders }: GroupCommitRound): Promise<void> {
    if (folders.size === 0) return this.#disk.sync(files)
    await Promise.all([...Array.from(folders, (folder) => this.#disk.syncFolder(folder)), this.#disk.sync(files)])
  }

  #endSync(startedMs: number): void {
    if (this.#failure !== null) return
    this.#syncEndedMs = this.#clock.monotonic()
    this.#syncSeconds.observe((this.#syncEndedMs - startedMs) / 1000)
    const members = this.#syncing
    this.#syncing = []
    this.#isSyncing = false
    for (const member of members) member.onSynced()
    this.#acknowledged.push(...members)
    this.#scheduleTick()
  }

  #continueOrIdle(): void {
    if (this.#dirty.size > 0 || this.#written.size > 0 || this.#isAnyQueued) this.#scheduleTick()
    else if (this.#idle.length > 0) for (const waiter of this.#idle.splice(0)) waiter.resolve()
  }

  get #isAnyQueued(): boolean {
    return !this.#queuedWrites.isEmpty || !this.#queuedSyncs.isEmpty
  }

  #isQuiet(): boolean {
    const isAnyLeft = this.#dirty.size > 0 || this.#written.size > 0 || this.#acknowledged.length > 0
    return !isAnyLeft && !this.#isAnyQueued && !this.#isSyncing && this.#lateAppends.length === 0
  }
}
