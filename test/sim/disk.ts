// The simulated disk of one node. Reads see the page cache. A power loss preserves synced data, and treats unsynced
// operations as follows:
//
// - A write is lost, kept, or torn at 512-byte sectors. A lost write may still extend the file with zeros or old bytes.
// - A truncation is lost or kept.
// - A create, rename or remove may be undone unless its folder was synced.
//
// When `sync` resolves, the writes made before the call are durable. A failed file sync drops those writes, and later
// syncs do not report the loss: the page cache still shows the bytes. `kill` ends only the process and preserves the
// page cache.
//
// Every call is counted and passed to `onCall` after it takes effect. A hook that calls `die` crashes the process at
// that call. Any further writes before its next await are discarded, and its clock stops, so it never resumes. Synced
// bytes never change spontaneously; tests corrupt them with `flip`.

import { concatBytes } from '../../src/core/foundation/base/index.ts'
import { type Disk, DiskError, type DiskFile } from '../../src/core/foundation/ports/index.ts'
import type { SimClock } from './clock.ts'
import { SimInode } from './disk-inode.ts'
import type { PowerLossPolicy } from './disk-outcome.ts'

export {
  keepAllUnsynced,
  loseAllUnsynced,
  type UnsyncedWriteOutcome,
  type PowerLossPolicy,
  randomPowerLossPolicy,
} from './disk-outcome.ts'

const SYNC_LATENCY_MS = 0.2
const HUNG_POLL_MS = 100
const READ_LATENCY_MS = 0.1

export type DiskCallKind =
  | 'list'
  | 'exists'
  | 'create-folder'
  | 'open'
  | 'rename'
  | 'remove'
  | 'sync'
  | 'sync-folder'
  | 'write'
  | 'read'
  | 'read-cold'
  | 'truncate'

export interface DiskCall {
  readonly kind: DiskCallKind
  readonly path: string
}

const FOLDER = 'folder'
type PathTable = Map<string, SimInode | typeof FOLDER>

type DirectoryChange =
  | { readonly kind: 'create'; readonly path: string; readonly inode: SimInode | typeof FOLDER }
  | { readonly kind: 'rename'; readonly path: string; readonly from: string; readonly inode: SimInode | typeof FOLDER }
  | { readonly kind: 'remove'; readonly path: string }

function applyDirectoryChange(names: PathTable, change: DirectoryChange): void {
  if (change.kind === 'create') {
    names.set(change.path, change.inode)
    return
  }
  const source = change.kind === 'rename' ? change.from : change.path
  const below = [...names].filter(([path]) => path === source || path.startsWith(`${source}/`))
  for (const [path] of below) names.delete(path)
  if (change.kind === 'remove') return
  names.set(change.path, change.inode)
  for (const [path, inode] of below) names.set(change.path + path.slice(source.length), inode)
}

export interface SimDiskOptions {
  totalBytes?: number
  /** Latency of a sync. `readMs` is the latency of an uncached read. */
  syncMs?: () => number
  readMs?: () => number
  /** While this returns true, no sync completes. */
  isHung?: () => boolean
}

export class SimDisk implements Disk {
  /** Number of disk calls so far. */
  calls = 0
  writtenBytes = 0
  onCall: ((call: DiskCall, number: number) => void) | null = null
  /** Makes file or folder syncs succeed without effect, to verify that a test detects the data loss. */
  lies: 'none' | 'sync' | 'sync-folder' = 'none'
  /** Countdown to a failing sync: 1 makes the next sync fail, and 0 disables the failure. */
  syncsUntilFailure = 0
  /**
   * True once a sync has failed. The process is then expected to halt, immediately or when it next depends on that
   * sync.
   */
  hasFailed = false
  /**
   * The id reported for every file, or null if the file system has no ids. Change it to simulate a folder that was
   * restored file by file.
   */
  fileGeneration: number | null = null
  totalBytes: number
  readonly clock: SimClock
  readonly #options: SimDiskOptions
  #names: PathTable = new Map()
  #durableNames: PathTable = new Map()
  #unsyncedNames: DirectoryChange[] = []
  /** Snapshot of the disk at the moment of the crash, or null while the process runs. */
  #image: SimDisk | null = null

  constructor(clock: SimClock, options: SimDiskOptions = {}) {
    this.clock = clock
    this.#options = options
    this.totalBytes = options.totalBytes ?? Number.POSITIVE_INFINITY
  }

  // --- disk port ---

  list(folder: string): string[] {
    const prefix = folder === '' ? '' : `${folder}/`
    const names = [...this.#names.keys()].filter(
      (path) => path.startsWith(prefix) && !path.includes('/', prefix.length),
    )
    this.called('list', folder)
    return names.map((path) => path.slice(prefix.length)).sort()
  }

  exists(path: string): boolean {
    this.called('exists', path)
    return path === '' || this.#names.has(path)
  }

  fileId(path: string): string | null {
    return this.fileGeneration === null || !this.#names.has(path) ? null : String(this.fileGeneration)
  }

  createFolder(folder: string): void {
    for (let end = folder.indexOf('/'); ; end = folder.indexOf('/', end + 1)) {
      const path = end < 0 ? folder : folder.slice(0, end)
      if (!this.#names.has(path)) this.#change({ kind: 'create', path, inode: FOLDER })
      if (end < 0) break
    }
    this.called('create-folder', folder)
  }

  open(path: string, mode: 'read' | 'write' | 'create'): DiskFile {
    let inode = this.#names.get(path)
    if (inode === undefined) {
      const folder = parentOf(path)
      if (mode !== 'create' || (folder !== '' && this.#names.get(folder) !== FOLDER)) {
        throw new DiskError('not-found', `no ${path}`)
      }
      const made = new SimInode()
      inode = made
      this.#change({ kind: 'create', path, inode: made })
    }
    if (inode === FOLDER) throw new DiskError('io', `${path} is a folder`)
    this.called('open', path)
    return new SimFile(this, path, inode)
  }

  rename(from: string, to: string): void {
    const inode = this.#names.get(from)
    if (inode === undefined) throw new DiskError('not-found', `no ${from}`)
    this.#change({ kind: 'rename', path: to, from, inode })
    this.called('rename', from)
  }

  remove(path: string): void {
    if (this.#names.has(path)) this.#change({ kind: 'remove', path })
    this.called('remove', path)
  }

  async sync(files: readonly DiskFile[]): Promise<void> {
    const taken = files.map((file) => {
      if (!(file instanceof SimFile)) throw new Error('the file belongs to another disk')
      return { inode: file.inode, operations: new Set(this.lies === 'sync' ? [] : file.inode.unsynced) }
    })
    this.called('sync', files.map((file) => file.path).join(' '))
    await this.#wait(this.#options.syncMs?.() ?? SYNC_LATENCY_MS)
    while (this.#options.isHung?.() === true) await this.#wait(HUNG_POLL_MS)
    const isFailing = this.#isSyncFailing()
    for (const { inode, operations } of taken) {
      if (isFailing) inode.unsynced = inode.unsynced.filter((operation) => !operations.has(operation))
      else inode.synced(operations)
    }
    if (isFailing) throw new DiskError('io', 'sync: input/output error')
  }

  async syncFolder(folder: string): Promise<void> {
    // Include the removal of this folder or an ancestor, so that a later sync of the parent does not delete a recreated
    // folder.
    const isBelow = (path: string): boolean => folder === path || folder.startsWith(`${path}/`)
    const isTaken = (change: DirectoryChange): boolean =>
      parentOf(change.path) === folder || (change.kind === 'remove' && isBelow(change.path))
    const taken = new Set(this.lies === 'sync-folder' ? [] : this.#unsyncedNames.filter(isTaken))
    this.called('sync-folder', folder)
    await this.#wait(this.#options.syncMs?.() ?? SYNC_LATENCY_MS)
    while (this.#options.isHung?.() === true) await this.#wait(HUNG_POLL_MS)
    // The file system journals directory changes, so a failed folder sync leaves them pending instead of dropping them.
    if (this.#isSyncFailing()) throw new DiskError('io', 'sync: input/output error')
    // An overlapping sync may have persisted some of the changes, and repeating them would undo later ones.
    for (const change of this.#unsyncedNames) if (taken.has(change)) applyDirectoryChange(this.#durableNames, change)
    this.#unsyncedNames = this.#unsyncedNames.filter((change) => !taken.has(change))
  }

  space(): { freeBytes: number; totalBytes: number } {
    return { freeBytes: this.freeBytes, totalBytes: this.totalBytes }
  }

  // --- test controls ---

  get usedBytes(): number {
    let used = 0
    for (const inode of new Set(this.#names.values())) if (inode !== FOLDER) used += inode.cache.size
    return used
  }

  get freeBytes(): number {
    return Math.max(this.totalBytes - this.usedBytes, 0)
  }

  /** Crashes the process: snapshots the disk state and stops the clock. */
  die(): void {
    if (this.#image !== null) return
    this.#image = this.#copy(this.clock)
    this.clock.stop()
  }

  get isDead(): boolean {
    return this.#image !== null
  }

  /** Simulates a power loss and returns the disk for the next process. */
  powerLoss(outcome: PowerLossPolicy): SimDisk {
    const next = this.#next()
    for (const change of next.#unsyncedNames)
      if (outcome.name() === 'kept') applyDirectoryChange(next.#durableNames, change)
    next.#unsyncedNames = []
    for (const inode of new Set([...next.#names.values(), ...next.#durableNames.values()])) {
      if (inode !== FOLDER) inode.losePower(outcome)
    }
    // Drop entries whose parent folder did not survive.
    for (const path of [...next.#durableNames.keys()]) {
      for (let folder = parentOf(path); folder !== ''; folder = parentOf(folder)) {
        if (next.#durableNames.get(folder) !== FOLDER) next.#durableNames.delete(path)
      }
    }
    next.#names = new Map(next.#durableNames)
    return next
  }

  /** Kills the process and returns the disk for the next process, with the page cache intact. */
  kill(): SimDisk {
    return this.#next()
  }

  /** Returns an independent copy of the current files, for a process that runs on `clock`. */
  snapshot(clock: SimClock): SimDisk {
    return this.#copy(clock)
  }

  flip(path: string, byte: number, bit: number): void {
    const inode = this.#inode(path)
    inode.cache.bytes[byte] ^= 1 << bit
    inode.durable.bytes[byte] ^= 1 << bit
  }

  /**
   * Makes reads of the byte range [`from`, `end`) fail. A read that starts before the range returns only the bytes up
   * to it.
   */
  refuse(path: string, from = 0, end = Number.POSITIVE_INFINITY): void {
    this.#inode(path).refused = { from, end }
  }

  /** Durably replaces the contents of a file with `bytes`. */
  replace(path: string, bytes: Uint8Array): void {
    const inode = this.#inode(path)
    inode.replace(bytes)
  }

  /** Durably removes a file, without counting a disk call. */
  lose(path: string): void {
    this.#names.delete(path)
    this.#durableNames.delete(path)
  }

  contentOf(path: string): Uint8Array {
    const { cache } = this.#inode(path)
    return cache.bytes.slice(0, cache.size)
  }

  paths(): string[] {
    return [...this.#names].filter(([, inode]) => inode !== FOLDER).map(([path]) => path)
  }

  /** Counts a disk call and invokes `onCall`. Public for use by `SimFile`. */
  called(kind: DiskCallKind, path: string): void {
    this.calls++
    this.onCall?.({ kind, path }, this.calls)
  }

  /** Returns how many of `bytes` additional bytes fit on the disk. Public for use by `SimFile`. */
  roomFor(bytes: number): number {
    return this.totalBytes === Number.POSITIVE_INFINITY ? bytes : Math.min(bytes, this.freeBytes)
  }

  readMs(): number {
    return this.#options.readMs?.() ?? READ_LATENCY_MS
  }

  #isSyncFailing(): boolean {
    const isFailing = this.syncsUntilFailure > 0 && --this.syncsUntilFailure === 0
    this.hasFailed ||= isFailing
    return isFailing
  }

  async #wait(ms: number): Promise<void> {
    await new Promise<void>((resolve) => this.clock.after(ms, resolve))
  }

  #change(change: DirectoryChange): void {
    applyDirectoryChange(this.#names, change)
    this.#unsyncedNames.push(change)
  }

  #inode(path: string): SimInode {
    const inode = this.#names.get(path)
    if (inode === undefined || inode === FOLDER) throw new Error(`no file ${path}`)
    return inode
  }

  #next(): SimDisk {
    this.die()
    return this.#image!.#copy(this.clock.successor())
  }

  #copy(clock: SimClock): SimDisk {
    const next = new SimDisk(clock, this.#options)
    next.totalBytes = this.totalBytes
    next.lies = this.lies
    next.fileGeneration = this.fileGeneration
    const copies = new Map<SimInode, SimInode>()
    const copyOf = (inode: SimInode | typeof FOLDER): SimInode | typeof FOLDER => {
      if (inode === FOLDER) return FOLDER
      const copy = copies.get(inode) ?? inode.copy()
      copies.set(inode, copy)
      return copy
    }
    for (const [path, inode] of this.#names) next.#names.set(path, copyOf(inode))
    for (const [path, inode] of this.#durableNames) next.#durableNames.set(path, copyOf(inode))
    next.#unsyncedNames = this.#unsyncedNames.map((change) =>
      change.kind === 'remove' ? change : { ...change, inode: copyOf(change.inode) },
    )
    return next
  }
}

class SimFile implements DiskFile {
  readonly path: string
  readonly inode: SimInode
  readonly #disk: SimDisk
  #isClosed = false

  constructor(disk: SimDisk, path: string, inode: SimInode) {
    this.#disk = disk
    this.path = path
    this.inode = inode
  }

  size(): number {
    return this.inode.cache.size
  }

  write(bytes: Uint8Array, position: number): void {
    this.#usable()
    const growth = Math.max(position + bytes.length - this.inode.cache.size, 0)
    const room = this.#disk.roomFor(growth)
    const count = bytes.length - (growth - room)
    if (count > 0) this.inode.do({ kind: 'write', position, bytes: bytes.slice(0, count) })
    this.#disk.writtenBytes += count
    this.#disk.called('write', this.path)
    if (room < growth) throw new DiskError('no-space', `write ${this.path}: no space left on device`)
  }

  writeParts(parts: readonly Uint8Array[], position: number): void {
    this.write(concatBytes(parts), position)
  }

  read(into: Uint8Array, position: number): number {
    this.#usable()
    const count = this.#copy(into, position)
    this.#disk.called('read', this.path)
    return count
  }

  async readCold(into: Uint8Array, position: number): Promise<number> {
    this.#usable()
    this.#disk.called('read-cold', this.path)
    await new Promise<void>((resolve) => this.#disk.clock.after(this.#disk.readMs(), resolve))
    return this.#copy(into, position)
  }

  truncate(size: number): void {
    this.#usable()
    this.inode.do({ kind: 'truncate', size })
    this.#disk.called('truncate', this.path)
  }

  close(): void {
    this.#isClosed = true
  }

  #copy(into: Uint8Array, position: number): number {
    const { refused } = this.inode
    if (position >= refused.from && position < refused.end)
      throw new DiskError('io', `read ${this.path}: input/output error`)
    const { bytes, size } = this.inode.cache
    const readableEnd = position < refused.from ? Math.min(size, refused.from) : size
    const count = Math.max(Math.min(into.length, readableEnd - position), 0)
    into.set(bytes.subarray(position, position + count))
    return count
  }

  #usable(): void {
    if (this.#isClosed) throw new Error(`${this.path} is closed`)
  }
}

function parentOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf('/'), 0))
}
