// A `Disk` with a write-ahead journal, which makes syncing many small writes about as cheap as syncing one file, and
// speeds up a single small sync too.
//
// Syncing a file that has grown costs a device round trip and a file system journal commit (measured: 0.26, 8, 39 and
// 200 ms for 1, 64, 256 and 1000 files). If the files have little unsynced data, that data is written to one
// preallocated file, which is synced instead (0.15, 0.6, 5 and 12 ms). The files themselves are synced one at a time in
// the background, before that journal half is reused. Large writes are synced directly: from 128 KiB per file this is
// equally fast, and it writes the data only once.
//
// Replay at startup must reproduce the durable state, which requires these rules:
// - If the journal has entries for a file, any change that a replay would undo (an overwrite or truncation) also goes
//   through the journal.
// - A file's deletion is recorded in the journal after the deletion is durable and before `syncFolder` resolves.
// - A file with journal entries is never renamed.
//
// Only one sync or journal append runs at a time, so the caller should batch files. After a failure, every sync fails.

import { assert, SerialExecutor } from '../../../foundation/base/index.ts'
import type { Disk, DiskFile } from '../../../foundation/ports/index.ts'
import type { JournalItem } from './entry.ts'
import { JournaledRanges } from './journaled-ranges.ts'
import { type JournalDependencies, openJournal } from './opening.ts'
import type { JournalRegionIndex, WriteAheadJournal } from './journal.ts'
import { JournaledFileState, JournaledFile } from './journaled-file.ts'
import { folderOf, PathMap } from '../path-map.ts'
import { PendingJournaledDeletions } from './pending-journaled-deletions.ts'

export interface JournalSettings {
  /**
   * Minimum number of files for a journaled sync. If a sync covers fewer files, they are synced directly, without the
   * journal.
   */
  filesMin: number
  /**
   * Maximum average number of unsynced bytes per file for a journaled sync. Above this average, the files are synced
   * directly, without the journal.
   */
  bytesPerFileMax: number
  /** Maximum size of each of the journal's two halves. On a small volume, the halves are smaller. */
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
  /** The journal, or null if the volume has no space for one. */
  readonly #journal: WriteAheadJournal | null
  readonly #states = new PathMap<JournaledFileState>()
  readonly #journaledRanges = new JournaledRanges()
  readonly #removed = new PendingJournaledDeletions()
  /**
   * The settled folders. A folder is settled if it was synced after the last deletion or rename of a journaled file in
   * it. A crash therefore cannot undo such a deletion or rename.
   */
  readonly #settled = new PathMap<true>()
  #unlinkCount = 0
  /**
   * Deleted files that still have journal entries. They can reappear after a crash until the deletion is journaled, so
   * they are synced like other files.
   */
  readonly #pendingDeletions = new Set<JournaledFileState>()
  /**
   * The running background sync. It covers the files that have entries in the inactive half of the journal. Null if
   * that half is free.
   */
  #checkpoint: Promise<void> | null = null
  #isCheckpointDone = false
  readonly #executor = new SerialExecutor()
  #failure: { error: unknown } | null = null
  #isJournalingDeletions = false
  #isClosed = false

  private constructor(
    disk: Disk,
    journal: WriteAheadJournal | null,
    settings: JournalSettings,
    isJournaled: (path: string) => boolean,
  ) {
    this.#disk = disk
    this.#journal = journal
    this.#settings = settings
    this.#isJournaled = isJournaled
  }

  /**
   * Opens the disk and replays the previous process's journal. `isJournaled` selects the files that may go through the
   * journal.
   */
  static async open(
    disk: Disk,
    dependencies: JournalDependencies,
    isJournaled: (path: string) => boolean,
    settings: JournalSettings = JOURNAL_DEFAULTS,
  ): Promise<JournaledDisk> {
    const journal = await openJournal(disk, dependencies, settings.halfBytes, isJournaled)
    return new JournaledDisk(disk, journal, settings, isJournaled)
  }

  /** The usage of the journal's active half, or null if the journal is disabled. */
  get fill(): WriteAheadJournal['fill'] | null {
    return this.#journal?.fill ?? null
  }

  /** Syncs all journaled files directly, so that the next startup has nothing to replay. No sync may be in progress. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#exclusively(async () => {
      await this.#drain()
      await this.#journal?.closeClean()
    })
  }

  /**
   * Retires the active half of the journal and overwrites it, because its entries may be the last copies of deleted
   * records. Two calls erase everything that was written before them. Syncs continue meanwhile.
   */
  async eraseJournalHalf(): Promise<void> {
    const journal = this.#journal
    if (journal === null || !(journal.hasData(0) || journal.hasData(1))) return
    const half = journal.active
    let isMore = true
    const eraseSome = async (): Promise<void> => {
      isMore = false
      if (this.#isClosed || journal.active === half) return
      if (this.#checkpoint !== null && this.#isCheckpointDone && journal.ensureSpace([])) await this.#append([])
      if (this.#checkpoint === null && journal.hasData(half)) isMore = await journal.eraseSome(half)
    }
    try {
      await this.#checkpoint
      await this.#exclusively(async () => {
        if (!this.#isClosed && journal.active === half) await this.#switchHalf()
      })
      await this.#checkpoint
      while (isMore) await this.#exclusively(eraseSome)
    } catch {
      // `#exclusively` has recorded the error, and every later sync fails with it.
    }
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
    const journaledPaths = [...this.#journaledRanges.below(from), ...this.#journaledRanges.below(to)]
    assert(
      journaledPaths.length === 0,
      () => `rename of ${journaledPaths.join(', ')}, of which the journal holds something`,
    )
    this.#disk.rename(from, to)
    for (const [path, state] of this.#statesBelow(to)) this.#detach(path, state)
    for (const [path, state] of this.#statesBelow(from)) {
      this.#states.delete(path)
      state.path = to + path.slice(from.length)
      state.isJournalable = false
      this.#states.set(state.path, state)
    }
  }

  remove(path: string): void {
    this.#unsettle(path)
    const journaledPaths = this.#journaledRanges.below(path)
    for (const [below, state] of this.#statesBelow(path)) this.#detach(below, state)
    this.#disk.remove(path)
    if (journaledPaths.size === 0) return
    this.#removed.add(folderOf(path), journaledPaths)
    void this.#journalDeletions()
  }

  async sync(files: readonly DiskFile[], isBackground = false): Promise<void> {
    const plain: DiskFile[] = []
    const states = new Set<JournaledFileState>()
    for (const file of files) {
      if (file instanceof JournaledFile) states.add(file.state)
      else plain.push(file)
    }
    const journaled = states.size > 0 ? this.#exclusively(() => this.#syncStates(states)) : null
    // In most calls, either all files are journaled or none are.
    if (plain.length > 0) await Promise.all([this.#disk.sync(plain, isBackground), journaled])
    else await journaled
  }

  async syncFolder(folder: string, isBackground = false): Promise<void> {
    if (this.#removed.has(folder)) await this.#exclusively(() => this.#syncFolderAndForget(folder))
    else await this.#settle(folder, isBackground)
  }

  /**
   * Writes file deletions to the journal in the background. Until then, a deleted file with journal entries stays open
   * and keeps its disk space. Waiting for the next regular append is not enough, because a full volume accepts no
   * appends until that space is freed.
   */
  async #journalDeletions(): Promise<void> {
    if (this.#isJournalingDeletions) return
    this.#isJournalingDeletions = true
    try {
      while (!this.#removed.isEmpty && !this.#isClosed)
        for (const folder of this.#removed.folders) await this.#exclusively(() => this.#syncFolderAndForget(folder))
    } catch {
      // `#exclusively` has recorded the error, and every later sync fails with it.
    } finally {
      this.#isJournalingDeletions = false
    }
  }

  // --- Serialized operations ---

  async #syncStates(files: ReadonlySet<JournaledFileState>): Promise<void> {
    if (!this.#removed.isEmpty) await this.#journalReplacedFiles(files)
    let journaled: JournaledFileState[] = []
    const fit = this.#reserveSpace(() => {
      journaled = this.#chooseJournaled(files)
      return journaled.map(writtenItem)
    })
    const fitting = fit instanceof Promise ? await fit : fit
    if (fitting === null) {
      await this.#drain()
      journaled = []
    }
    const chosen = new Set(journaled)
    const direct = chosen.size === files.size ? [] : [...files].filter((one) => one.needsSync && !chosen.has(one))
    const writing = fitting === null || fitting.length === 0 ? null : this.#append(fitting)
    for (const state of files) state.clearPending()
    if (direct.length === 0) await writing
    else await Promise.all([this.#syncDirectly(direct, files.size >= this.#settings.filesMin), writing])
  }

  /**
   * A new file may reuse the path of a deleted file. Before the new file is synced, this method writes that deletion to
   * the journal.
   */
  async #journalReplacedFiles(files: ReadonlySet<JournaledFileState>): Promise<void> {
    const former = [...files].filter(
      (state) => !state.isJournalable && !state.isRemoved && this.#journaledRanges.has(state.path),
    )
    if (former.length === 0) return
    const paths = new Set(former.map(({ path }) => path))
    for (const folder of this.#removed.folders)
      if (this.#removed.in(folder).some((path) => paths.has(path))) await this.#syncFolderAndForget(folder)
  }

  /**
   * Syncs files without the journal. With `enableJournaling`, also syncs their folders, so that later syncs may use the
   * journal.
   */
  async #syncDirectly(states: readonly JournaledFileState[], enableJournaling: boolean): Promise<void> {
    if (states.length === 0) return
    const toProve = enableJournaling ? states.filter((state) => !state.isJournalable && !state.isRemoved) : []
    const folders = new Set(toProve.map(({ path }) => folderOf(path)))
    const unsettled = [...folders].filter((folder) => !this.#settled.has(folder))
    await Promise.all([
      this.#disk.sync(states.map(({ file }) => file)),
      ...unsettled.map((folder) => this.#settle(folder)),
    ])
    for (const state of toProve) state.isJournalable = this.#settled.has(folderOf(state.path))
  }

  #chooseJournaled(states: ReadonlySet<JournaledFileState>): JournaledFileState[] {
    const able = [...states].filter((state) => state.isPending && state.isJournalable && !state.isRemoved)
    let bytes = 0
    for (const state of able) bytes += state.pendingBytes
    const isWorthIt = able.length >= this.#settings.filesMin && bytes <= able.length * this.#settings.bytesPerFileMax
    return isWorthIt ? able : able.filter(({ path, pending }) => this.#journaledRanges.wouldUndo(path, pending))
  }

  /**
   * Waits until the journal has space for the file changes that `itemsNow` returns, and returns those changes. Returns
   * null if they can never fit. Returns synchronously if space is already available.
   */
  #reserveSpace(itemsNow: () => JournalItem[]): JournalItem[] | null | Promise<JournalItem[] | null> {
    const journal = this.#journal!
    const items = itemsNow()
    if (items.length === 0 || journal.ensureSpace(items)) return items
    return journal.isFresh ? null : this.#switchHalf().then(() => this.#reserveSpace(itemsNow))
  }

  /**
   * Switches to the journal's other half as soon as it is free. Then starts the background sync that frees the previous
   * half.
   */
  async #switchHalf(): Promise<void> {
    const journal = this.#journal!
    if (this.#checkpoint !== null) {
      await this.#checkpointed()
      await this.#append([])
    }
    const full = journal.active
    journal.switchHalf()
    this.#isCheckpointDone = false
    this.#checkpoint = this.#syncFilesOfHalf(full).then(
      () => void (this.#isCheckpointDone = true),
      (error: unknown) => this.#fail(error),
    )
  }

  async #checkpointed(): Promise<void> {
    await this.#checkpoint
    this.#throwFailure()
  }

  /**
   * Writes one journal entry. The entry also marks the other half of the journal as obsolete, provided that all files
   * with entries in that half have been synced.
   */
  async #append(items: readonly JournalItem[]): Promise<void> {
    const journal = this.#journal!
    const isOtherFree = this.#checkpoint === null || this.#isCheckpointDone
    const other: JournalRegionIndex = journal.active === 0 ? 1 : 0
    const oldest = journal.firstSequenceOf(isOtherFree ? journal.active : other)
    for (const item of items) this.#journaledRanges.note(journal.active, item)
    await journal.append(items, oldest, (path, position, data) => {
      // If another process has truncated the file, the missing bytes are journaled as zeros. The log detects them by
      // checksum, and no other file is affected.
      const count = this.#states.get(path)!.file.read(data, position)
      data.fill(0, count)
    })
    for (const item of items) if (item.kind === 'forgotten') this.#journaledRanges.forget(item.path)
    this.#closeDeletedFiles()
    if (isOtherFree && this.#checkpoint !== null) {
      this.#checkpoint = null
      this.#release(other)
    }
  }

  /** Syncs every journaled file directly and marks all journal entries as obsolete. */
  async #drain(): Promise<void> {
    const journal = this.#journal
    if (journal === null || this.#journaledRanges.isEmpty) return
    await this.#checkpointed()
    await this.#syncFilesOfHalf(journal.active)
    await journal.append([], journal.nextSequence, () => {})
    this.#checkpoint = null
    this.#release(0)
    this.#release(1)
  }

  /**
   * Syncs the files that have entries in one half of the journal. They are synced one at a time, so that the device
   * stays available for syncs that clients are waiting for. During shutdown they are synced together.
   */
  async #syncFilesOfHalf(half: JournalRegionIndex): Promise<void> {
    const paths = this.#journaledRanges.pathsOf(half)
    for (let next = 0; next < paths.length;) {
      const end = this.#isClosed ? paths.length : next + 1
      await this.#disk.sync(paths.slice(next, end).flatMap((path) => this.#states.get(path)?.file ?? []))
      next = end
    }
    for (const { file } of [...this.#pendingDeletions]) await this.#disk.sync([file])
  }

  #release(half: JournalRegionIndex): void {
    const paths = this.#journaledRanges.pathsOf(half)
    this.#journaledRanges.release(half)
    for (const path of paths) {
      const state = this.#states.get(path)
      if (state !== undefined) this.#dropUnused(state)
    }
    this.#removed.retain((path) => this.#journaledRanges.has(path))
    this.#closeDeletedFiles()
  }

  async #syncFolderAndForget(folder: string): Promise<void> {
    const removed = this.#removed.in(folder)
    const settle = await this.#syncFolder(this.#nearestExistingFolder(folder))
    const fitting = await this.#reserveSpace(() => {
      return removed.filter((path) => this.#journaledRanges.has(path)).map((path) => ({ kind: 'forgotten', path }))
    })
    if (fitting === null) await this.#drain()
    else if (fitting.length > 0) await this.#append(fitting)
    this.#removed.drop(folder, removed)
    settle()
  }

  /**
   * Returns `folder`, or its nearest existing ancestor if it was deleted. Syncing the result makes the deletion
   * durable.
   */
  #nearestExistingFolder(folder: string): string {
    let left = folder
    while (left !== '' && !this.#disk.exists(left)) left = folderOf(left)
    return left
  }

  async #settle(folder: string, isBackground = false): Promise<void> {
    const settle = await this.#syncFolder(folder, isBackground)
    settle()
  }

  /**
   * Syncs a folder. Returns a function that adds the folder to `#settled`. That function does nothing if any file was
   * deleted or renamed since the sync began.
   */
  async #syncFolder(folder: string, isBackground = false): Promise<() => void> {
    const unlinkCountBefore = this.#unlinkCount
    await this.#disk.syncFolder(folder, isBackground)
    return () => {
      if (this.#unlinkCount === unlinkCountBefore) this.#settled.set(folder, true)
    }
  }

  #exclusively(run: () => Promise<void>): Promise<void> {
    return this.#executor.run(async () => {
      this.#throwFailure()
      try {
        await run()
      } catch (error) {
        this.#fail(error)
      }
      // A background checkpoint may have failed meanwhile. It has no caller, so its error is thrown here.
      this.#throwFailure()
    })
  }

  #fail(error: unknown): void {
    this.#failure ??= { error }
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure.error
  }

  // --- File state tracking ---

  #newState(path: string, mayCreate: boolean): JournaledFileState {
    const isNew = mayCreate && !this.#disk.exists(path)
    const state = new JournaledFileState(path, this.#disk.open(path, mayCreate ? 'create' : 'write'))
    // If a deleted file at this path has journal entries, its deletion must be journaled first.
    state.isJournalable = isNew && this.#settled.has(folderOf(path)) && !this.#journaledRanges.has(path)
    this.#states.set(path, state)
    return state
  }

  /** Removes the affected folders from `#settled` before the file or folder at `path` is deleted or renamed. */
  #unsettle(path: string): void {
    if (this.#isJournaled(path)) this.#settled.delete(folderOf(path))
    else for (const folder of this.#settled.below(path)) this.#settled.delete(folder)
    this.#unlinkCount++
  }

  #statesBelow(path: string): [string, JournaledFileState][] {
    return this.#states.below(path).map((below) => [below, this.#states.get(below)!])
  }

  /** Detaches a file's state from `path`, because the path now refers to another file or no longer exists. */
  #detach(path: string, state: JournaledFileState): void {
    state.isRemoved = true
    this.#states.delete(path)
    if (this.#journaledRanges.has(path)) this.#pendingDeletions.add(state)
    this.#dropUnused(state)
  }

  #dropUnused(state: JournaledFileState): void {
    if (state.handles > 0) return
    if (state.isRemoved ? this.#pendingDeletions.has(state) : state.isPending || this.#journaledRanges.has(state.path))
      return
    if (!state.isRemoved) this.#states.delete(state.path)
    state.file.close()
  }

  #closeDeletedFiles(): void {
    for (const state of this.#pendingDeletions) {
      if (this.#journaledRanges.has(state.path)) continue
      this.#pendingDeletions.delete(state)
      this.#dropUnused(state)
    }
  }
}

function writtenItem({ path, file, pending: { ranges, truncatedTo } }: JournaledFileState): JournalItem {
  return { kind: 'written', path, size: file.size(), ranges, truncatedTo }
}
