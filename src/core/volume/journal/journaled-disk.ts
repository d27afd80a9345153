// A disk on which syncing many small files costs about as much as syncing one, and one small file less than it does alone.
//
// Syncing a file that grew costs a round trip to the device and a commit of the file system's own journal (measured: 1 file 0.26
// ms, 64 files 8, 256 files 39, 1000 files 200). When a set has little to write a file, what they got since they were last durable
// goes to one file of blocks that are already written, and that is synced instead (0.15, 0.6, 5, 12 ms). The files themselves
// are synced in the background, one after the other, before the journal's half is used again. A set with much to write is
// synced as it is: from 128 KiB a file on that is as fast, and big writes should reach the device once.
//
// Replaying the journal on start must give what was durable, so the order of things matters:
//   - while the journal holds something of a file, a change that its replay would undo (an overwrite, a cut) goes through the
//     journal too, however few files there are;
//   - a removed file is forgotten by the journal once its removal is durable, and before that is reported (`syncFolder`);
//   - a file that the journal holds something of is not renamed: no log renames its segments.
// One sync or journal entry is under way at a time; the caller gathers. After a failure every sync fails.

import { assert, Serial } from '../../base/index.ts'
import type { Disk, DiskFile } from '../../ports/index.ts'
import type { JournalItem } from './entry.ts'
import { JournalHoldings } from './holdings.ts'
import { type JournalDependencies, openJournal } from './opening.ts'
import type { HalfNumber, Journal } from './journal.ts'
import { FileState, JournaledFile } from './journaled-file.ts'
import { folderOf, PathMap } from '../path-map.ts'
import { RemovedPaths } from './removed-paths.ts'

export interface JournalSettings {
  /** Sets of fewer files are synced as they are. */
  filesMin: number
  /** So are sets with more to write than this a file, on average. */
  bytesPerFileMax: number
  /** At most; less on a small volume. */
  halfBytes: number
}

const JOURNAL_DEFAULTS: JournalSettings = {
  filesMin: 1,
  bytesPerFileMax: 64 * 1024,
  halfBytes: 16 * 1024 * 1024,
}

export class JournaledDisk implements Disk {
  readonly #disk: Disk
  readonly #settings: JournalSettings
  readonly #isJournaled: (path: string) => boolean
  /** Null where the volume has no room for one. */
  readonly #journal: Journal | null
  readonly #states = new PathMap<FileState>()
  readonly #held = new JournalHoldings()
  readonly #removed = new RemovedPaths()
  /** Folders that were synced since a log's name in them went: a path there names no older file after a crash. */
  readonly #settled = new PathMap<true>()
  #namesGone = 0
  /** Removed files that the journal holds something of: until that is forgotten they may come back, and are synced like others. */
  readonly #leaving = new Set<FileState>()
  /** Syncs the files of the inactive half; null when that half is free. */
  #checkpoint: Promise<void> | null = null
  #isCheckpointDone = false
  readonly #turns = new Serial()
  #failure: { error: unknown } | null = null
  #isForgetting = false
  #isClosed = false

  private constructor(
    disk: Disk,
    journal: Journal | null,
    settings: JournalSettings,
    isJournaled: (path: string) => boolean,
  ) {
    this.#disk = disk
    this.#journal = journal
    this.#settings = settings
    this.#isJournaled = isJournaled
  }

  /** Replays what an earlier owner left. `isJournaled` names the files that may go through the journal. */
  static async open(
    disk: Disk,
    dependencies: JournalDependencies,
    isJournaled: (path: string) => boolean,
    settings: JournalSettings = JOURNAL_DEFAULTS,
  ): Promise<JournaledDisk> {
    const journal = await openJournal(disk, dependencies, settings.halfBytes, isJournaled)
    return new JournaledDisk(disk, journal, settings, isJournaled)
  }

  /** Of the journal; null where it is off. */
  get fill(): Journal['fill'] | null {
    return this.#journal?.fill ?? null
  }

  /** Makes the files durable in themselves, so that the next start has nothing to replay. No sync may be under way. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#exclusively(async () => {
      await this.#drain()
      await this.#journal?.closeSpent()
    })
  }

  list(folder: string): string[] {
    return this.#disk.list(folder)
  }

  exists(path: string): boolean {
    return this.#disk.exists(path)
  }

  fileId(path: string): string | null {
    return this.#disk.fileId?.(path) ?? null
  }

  createFolder(folder: string): void {
    this.#disk.createFolder(folder)
  }

  space(): { freeBytes: number; totalBytes: number } {
    return this.#disk.space()
  }

  open(path: string, mode: 'read' | 'write' | 'create'): DiskFile {
    if (this.#journal === null || !this.#isJournaled(path)) return this.#disk.open(path, mode)
    const state = this.#states.get(path) ?? this.#newState(path, mode === 'create')
    return new JournaledFile(state, (released) => this.#dropUnused(released))
  }

  rename(from: string, to: string): void {
    this.#unsettle(from)
    this.#unsettle(to)
    const held = [...this.#held.below(from), ...this.#held.below(to)]
    assert(held.length === 0, () => `rename of ${held.join(', ')}, of which the journal holds something`)
    this.#disk.rename(from, to)
    for (const [path, state] of this.#statesBelow(to)) this.#detach(path, state)
    for (const [path, state] of this.#statesBelow(from)) {
      this.#states.delete(path)
      state.path = to + path.slice(from.length)
      state.isProved = false
      this.#states.set(state.path, state)
    }
  }

  remove(path: string): void {
    this.#unsettle(path)
    const held = this.#held.below(path)
    for (const [below, state] of this.#statesBelow(path)) this.#detach(below, state)
    this.#disk.remove(path)
    if (held.size === 0) return
    this.#removed.add(folderOf(path), held)
    void this.#forgetRemoved()
  }

  async sync(files: readonly DiskFile[]): Promise<void> {
    const plain: DiskFile[] = []
    const states = new Set<FileState>()
    for (const file of files) {
      if (file instanceof JournaledFile) states.add(file.state)
      else plain.push(file)
    }
    const journaled = states.size > 0 ? this.#exclusively(() => this.#syncStates(states)) : null
    // Most rounds are of one kind.
    if (plain.length > 0) await Promise.all([this.#disk.sync(plain), journaled])
    else await journaled
  }

  async syncFolder(folder: string): Promise<void> {
    if (this.#removed.has(folder)) await this.#exclusively(() => this.#syncFolderAndForget(folder))
    else await this.#settle(folder)
  }

  /**
   * Removed files that the journal holds something of stay open, and so keep their blocks. They are forgotten in the background, without
   * waiting for the next append: on a full volume there is none before they are gone.
   */
  async #forgetRemoved(): Promise<void> {
    if (this.#isForgetting) return
    this.#isForgetting = true
    try {
      while (!this.#removed.isEmpty && !this.#isClosed)
        for (const folder of this.#removed.folders) await this.#exclusively(() => this.#syncFolderAndForget(folder))
    } catch {
      // noted by `#exclusively`: every later sync fails of it
    } finally {
      this.#isForgetting = false
    }
  }

  // --- one at a time -----------------------------------------------------------------------------------------------------

  async #syncStates(files: ReadonlySet<FileState>): Promise<void> {
    if (!this.#removed.isEmpty) await this.#forgetFormer(files)
    let journaled: FileState[] = []
    const fit = this.#fitting(() => {
      journaled = this.#chooseJournaled(files)
      return journaled.map(writtenItem)
    })
    const fitting = fit instanceof Promise ? await fit : fit
    if (fitting === null) {
      await this.#drain()
      journaled = []
    }
    const chosen = new Set(journaled)
    const asTheyAre = chosen.size === files.size ? [] : [...files].filter((one) => one.needsSync && !chosen.has(one))
    const writing = fitting === null || fitting.length === 0 ? null : this.#append(fitting)
    for (const state of files) state.taken()
    if (asTheyAre.length === 0) await writing
    else await Promise.all([this.#syncAsTheyAre(asTheyAre, files.size >= this.#settings.filesMin), writing])
  }

  /** What the journal holds of files that were removed, and have others in their place that are now to be synced. */
  async #forgetFormer(files: ReadonlySet<FileState>): Promise<void> {
    const former = [...files].filter((state) => !state.isProved && !state.isRemoved && this.#held.has(state.path))
    if (former.length === 0) return
    const paths = new Set(former.map(({ path }) => path))
    for (const folder of this.#removed.folders)
      if (this.#removed.in(folder).some((path) => paths.has(path))) await this.#syncFolderAndForget(folder)
  }

  /** `isProving`: so that the next time they may go through the journal. */
  async #syncAsTheyAre(states: readonly FileState[], isProving: boolean): Promise<void> {
    if (states.length === 0) return
    const toProve = isProving ? states.filter((state) => !state.isProved && !state.isRemoved) : []
    const folders = new Set(toProve.map(({ path }) => folderOf(path)))
    const unsettled = [...folders].filter((folder) => !this.#settled.has(folder))
    await Promise.all([
      this.#disk.sync(states.map(({ file }) => file)),
      ...unsettled.map((folder) => this.#settle(folder)),
    ])
    for (const state of toProve) state.isProved = this.#settled.has(folderOf(state.path))
  }

  #chooseJournaled(states: ReadonlySet<FileState>): FileState[] {
    const able = [...states].filter((state) => state.isPending && state.isProved && !state.isRemoved)
    let bytes = 0
    for (const state of able) bytes += state.pendingBytes
    const isWorthIt = able.length >= this.#settings.filesMin && bytes <= able.length * this.#settings.bytesPerFileMax
    return isWorthIt ? able : able.filter(({ path, pending }) => this.#held.wouldUndo(path, pending))
  }

  /** The items, once there is room for them as they are then; null when there can be none. Synchronous where there is room already. */
  #fitting(itemsNow: () => JournalItem[]): JournalItem[] | null | Promise<JournalItem[] | null> {
    const journal = this.#journal!
    const items = itemsNow()
    if (items.length === 0 || journal.hasRoom(items)) return items
    return journal.isFresh ? null : this.#turnOver().then(() => this.#fitting(itemsNow))
  }

  /** Goes on in the other half as soon as that is free, and begins to free this one. */
  async #turnOver(): Promise<void> {
    const journal = this.#journal!
    if (this.#checkpoint !== null) {
      await this.#checkpointed()
      await this.#append([])
    }
    const full = journal.active
    journal.turn()
    this.#isCheckpointDone = false
    this.#checkpoint = this.#syncHeld(full).then(
      () => void (this.#isCheckpointDone = true),
      (error: unknown) => this.#fail(error),
    )
  }

  async #checkpointed(): Promise<void> {
    await this.#checkpoint
    this.#throwFailure()
  }

  /** Writes one entry; with it goes the news that the other half is not needed any more. */
  async #append(items: readonly JournalItem[]): Promise<void> {
    const journal = this.#journal!
    const isOtherFree = this.#checkpoint === null || this.#isCheckpointDone
    const other: HalfNumber = journal.active === 0 ? 1 : 0
    const oldest = journal.firstSequenceOf(isOtherFree ? journal.active : other)
    for (const item of items) this.#held.note(journal.active, item)
    await journal.append(items, oldest, (path, position, data) => {
      // A file that was shortened from outside meanwhile lacks some of it. Zeros stand for that, in the journal as in the file: its log
      // finds them by its checksums, and no other file has a part in the damage.
      const count = this.#states.get(path)!.file.read(data, position)
      data.fill(0, count)
    })
    for (const item of items) if (item.kind === 'forgotten') this.#held.forget(item.path)
    this.#closeLeft()
    if (isOtherFree && this.#checkpoint !== null) {
      this.#checkpoint = null
      this.#release(other)
    }
  }

  /** Every file durable in itself, and nothing left in the journal that a replay would apply. */
  async #drain(): Promise<void> {
    const journal = this.#journal
    if (journal === null || this.#held.isEmpty) return
    await this.#checkpointed()
    await this.#syncHeld(journal.active)
    await journal.append([], journal.nextSequence, () => {})
    this.#checkpoint = null
    this.#release(0)
    this.#release(1)
  }

  /** One after the other: the device's queue belongs to those who wait for an acknowledgement. When this closes, nobody does. */
  async #syncHeld(half: HalfNumber): Promise<void> {
    const paths = this.#held.pathsOf(half)
    for (let next = 0; next < paths.length;) {
      const end = this.#isClosed ? paths.length : next + 1
      await this.#disk.sync(paths.slice(next, end).flatMap((path) => this.#states.get(path)?.file ?? []))
      next = end
    }
    for (const { file } of [...this.#leaving]) await this.#disk.sync([file])
  }

  #release(half: HalfNumber): void {
    const paths = this.#held.pathsOf(half)
    this.#held.release(half)
    for (const path of paths) {
      const state = this.#states.get(path)
      if (state !== undefined) this.#dropUnused(state)
    }
    this.#removed.keep((path) => this.#held.has(path))
    this.#closeLeft()
  }

  async #syncFolderAndForget(folder: string): Promise<void> {
    const removed = this.#removed.in(folder)
    const settle = await this.#syncFolder(this.#folderLeft(folder))
    const fitting = await this.#fitting(() => {
      return removed.filter((path) => this.#held.has(path)).map((path) => ({ kind: 'forgotten', path }))
    })
    if (fitting === null) await this.#drain()
    else if (fitting.length > 0) await this.#append(fitting)
    this.#removed.drop(folder, removed)
    settle()
  }

  /** The folder, or the one that its own removal has to be synced in. */
  #folderLeft(folder: string): string {
    let left = folder
    while (left !== '' && !this.#disk.exists(left)) left = folderOf(left)
    return left
  }

  async #settle(folder: string): Promise<void> {
    const settle = await this.#syncFolder(folder)
    settle()
  }

  /** Returns what marks the folder as settled, unless a name in it went meanwhile. */
  async #syncFolder(folder: string): Promise<() => void> {
    const namesGone = this.#namesGone
    await this.#disk.syncFolder(folder)
    return () => {
      if (this.#namesGone === namesGone) this.#settled.set(folder, true)
    }
  }

  #exclusively(run: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      this.#throwFailure()
      try {
        await run()
      } catch (error) {
        this.#fail(error)
      }
      // a checkpoint may have failed meanwhile, and has nobody else to tell
      this.#throwFailure()
    })
  }

  #fail(error: unknown): void {
    this.#failure ??= { error }
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure.error
  }

  // --- what is known of files --------------------------------------------------------------------------------------------

  #newState(path: string, mayCreate: boolean): FileState {
    const isNew = mayCreate && !this.#disk.exists(path)
    const state = new FileState(path, this.#disk.open(path, mayCreate ? 'create' : 'write'))
    // what the journal holds of a removed one has to be forgotten first
    state.isProved = isNew && this.#settled.has(folderOf(path)) && !this.#held.has(path)
    this.#states.set(path, state)
    return state
  }

  /** A file at `path`, or all below the folder that it names, is about to lose its name. */
  #unsettle(path: string): void {
    if (this.#isJournaled(path)) this.#settled.delete(folderOf(path))
    else for (const folder of this.#settled.below(path)) this.#settled.delete(folder)
    this.#namesGone++
  }

  #statesBelow(path: string): [string, FileState][] {
    return this.#states.below(path).map((below) => [below, this.#states.get(below)!])
  }

  /** The path names another file from now on, or none. */
  #detach(path: string, state: FileState): void {
    state.isRemoved = true
    this.#states.delete(path)
    if (this.#held.has(path)) this.#leaving.add(state)
    this.#dropUnused(state)
  }

  #dropUnused(state: FileState): void {
    if (state.handles > 0) return
    if (state.isRemoved ? this.#leaving.has(state) : state.isPending || this.#held.has(state.path)) return
    if (!state.isRemoved) this.#states.delete(state.path)
    state.file.close()
  }

  #closeLeft(): void {
    for (const state of this.#leaving) {
      if (this.#held.has(state.path)) continue
      this.#leaving.delete(state)
      this.#dropUnused(state)
    }
  }
}

function writtenItem({ path, file, pending: { ranges, truncatedTo } }: FileState): JournalItem {
  return { kind: 'written', path, size: file.size(), ranges, truncatedTo }
}
