// The `Disk` implementation on node:fs, rooted at one directory.
//
// Writes and warm reads are synchronous page cache operations. `sync` and cold reads run on Bun's thread pool. Closing
// a file is deferred until these finish, so that its descriptor cannot be reused for another file in the meantime. On
// Linux, `fdatasync` also persists a size increase. A rename or a new file needs `syncFolder`.

import * as fs from 'node:fs'
import { join, sep } from 'node:path'
import { assert, WeightedSemaphore } from '../../core/foundation/base/index.ts'
import { type Disk, DiskError, type DiskFile } from '../../core/foundation/ports/index.ts'
import {
  descriptorLimit,
  maxOpenFilesForDescriptorLimit,
  type EvictableFile,
  FileDescriptorCache,
} from './file-descriptor-cache.ts'
import { measureVolume, VOLUME_SYSTEM_ENTRIES, type VolumeSpace } from './volume.ts'

/**
 * Maximum number of concurrent file syncs. With a pool of two threads, syncing 256 files took 43 ms sequentially, 24 ms
 * at a concurrency of 2, and 22 ms at a concurrency of 8.
 */
const SYNC_CONCURRENCY = 4
const LARGE_FILE_BYTES = 16 * 1024 * 1024
/**
 * Maximum number of concurrent directory syncs. Each sync needs a file descriptor, and a single flush may create
 * thousands of files.
 */
const FOLDER_SYNC_CONCURRENCY = 8
/** Maximum numbers of pool threads for background syncs and for cold reads, so that appends always find a thread. */
const BACKGROUND_SYNC_CONCURRENCY = 8
const COLD_READ_CONCURRENCY = 8

/** Rejects symbolic links, which could point to any file on the host. The flag does not exist on Windows. */
const NO_LINK = fs.constants.O_NOFOLLOW ?? 0
const FLAGS = {
  read: fs.constants.O_RDONLY | NO_LINK,
  write: fs.constants.O_RDWR | NO_LINK,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT | NO_LINK,
} as const

/** Only the broker's user may read records. */
const FILE_MODE = 0o600
const FOLDER_MODE = 0o700

export class FileSystemDisk implements Disk {
  /** The numbers of sync calls that were passed to the operating system, and that have returned. */
  readonly syncCounts = { started: 0, completed: 0 }
  readonly #root: string
  /** The normalized root with a trailing separator. */
  readonly #prefix: string
  readonly openFiles: FileDescriptorCache
  /** For each folder that is being synced: that sync, and the one that follows it for the callers that came later. */
  readonly #syncsByFolder = new Map<string, { readonly running: Promise<void>; next?: Promise<void> }>()
  readonly #folderSyncs = new WeightedSemaphore('folder syncs', FOLDER_SYNC_CONCURRENCY)
  readonly backgroundSyncs = new WeightedSemaphore('background syncs', BACKGROUND_SYNC_CONCURRENCY)
  readonly coldReads = new WeightedSemaphore('cold reads', COLD_READ_CONCURRENCY)
  /** All unclosed files by path, including those whose descriptor has been evicted. */
  readonly #files = new Map<string, Set<HostFile>>()

  /** Creates the root directory if needed. At most `filesMax` files hold a descriptor at a time. */
  constructor(root: string, filesMax = maxOpenFilesForDescriptorLimit(descriptorLimit())) {
    this.#root = root
    this.#prefix = join(root, sep)
    this.openFiles = new FileDescriptorCache(filesMax)
    withDiskErrors('create', root, () => fs.mkdirSync(root, { recursive: true, mode: FOLDER_MODE }))
  }

  /** Returns the host path. The core's paths are already normalized, and `join` costs as much as a system call. */
  #resolve(path: string): string {
    return path === '' ? this.#root : this.#prefix + path
  }

  list(folder: string): string[] {
    try {
      const names = this.openFiles.withFreeDescriptor(() => fs.readdirSync(this.#resolve(folder))).sort()
      return folder === '' ? names.filter((name) => !VOLUME_SYSTEM_ENTRIES.has(name)) : names
    } catch (error) {
      // If the path is a regular file, list it as empty. Creating a file under it will report the error.
      if (codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR') return []
      throw diskError('list', folder, error)
    }
  }

  exists(path: string): boolean {
    return fs.existsSync(this.#resolve(path))
  }

  /**
   * Identifies a file by its inode number and creation time. The time is needed because a restored file often reuses
   * the inode number of the file that it replaces.
   */
  fileId(path: string): string | null {
    const stat = withDiskErrors('stat', path, () =>
      fs.lstatSync(this.#resolve(path), { bigint: true, throwIfNoEntry: false }),
    )
    if (stat === undefined) return null
    return hasCreationTimes() ? `${stat.ino} ${stat.birthtimeNs}` : `${stat.ino}`
  }

  createFolder(folder: string): void {
    withDiskErrors('create', folder, () => fs.mkdirSync(this.#resolve(folder), { recursive: true, mode: FOLDER_MODE }))
  }

  open(path: string, mode: 'read' | 'write' | 'create'): DiskFile {
    const file = withDiskErrors('open', path, () => new HostFile(this, path, mode))
    this.#files.getOrInsertComputed(path, () => new Set()).add(file)
    return file
  }

  /** Unregisters a closed file. Called by `HostFile`. */
  closed(file: HostFile): void {
    const files = this.#files.get(file.path)
    files?.delete(file)
    if (files?.size === 0) this.#files.delete(file.path)
  }

  /**
   * Pins the descriptors of the open files at or under `path`, so that they remain usable after a rename or removal.
   */
  #pin(path: string): void {
    const isFolder = fs.lstatSync(this.#resolve(path), { throwIfNoEntry: false })?.isDirectory() === true
    if (!isFolder) for (const file of this.#files.get(path) ?? []) file.pin()
    else
      for (const [other, files] of this.#files) if (other.startsWith(`${path}/`)) for (const file of files) file.pin()
  }

  /** Opens a descriptor and returns it with the file's status. Called by `HostFile`. */
  descriptor(path: string, mode: keyof typeof FLAGS): { number: number; stat: fs.Stats } {
    const number = this.openFiles.withFreeDescriptor(() => fs.openSync(this.#resolve(path), FLAGS[mode], FILE_MODE))
    const stat = fs.fstatSync(number)
    if (!stat.isDirectory()) return { number, stat }
    fs.closeSync(number)
    throw new DiskError('io', `open ${path}: the path is a directory`)
  }

  rename(from: string, to: string): void {
    withDiskErrors('rename', from, () => {
      this.#pin(from)
      this.#pin(to)
      fs.renameSync(this.#resolve(from), this.#resolve(to))
    })
  }

  remove(path: string): void {
    withDiskErrors('remove', path, () => {
      this.#pin(path)
      const releaseBlocks = this.#deferBlockRelease(path)
      this.openFiles.withFreeDescriptor(() => fs.rmSync(this.#resolve(path), { recursive: true, force: true }))
      releaseBlocks?.()
    })
  }

  /**
   * Keeps a large file open during its removal, and returns a function that closes it asynchronously. Freeing the
   * blocks takes many milliseconds, and this moves that work off the event loop. Returns null for small files.
   */
  #deferBlockRelease(path: string): (() => void) | null {
    const size = fs.lstatSync(this.#resolve(path), { throwIfNoEntry: false })?.size ?? 0
    if (size < LARGE_FILE_BYTES) return null
    const number = this.openFiles.withFreeDescriptor(() => fs.openSync(this.#resolve(path), FLAGS.read))
    return () => fs.close(number, () => {})
  }

  /**
   * Syncs the files. If a sync fails, the promise rejects only after all started syncs have finished. This ensures that
   * no sync is still running when the broker stops.
   */
  async sync(files: readonly DiskFile[], isBackground = false): Promise<void> {
    // Fast path for a single file, which is the most common case.
    if (files.length === 1) return syncOne(files[0], isBackground)
    let next = 0
    const syncRest = async () => {
      for (let file = files[next++]; file !== undefined; file = files[next++]) await syncOne(file, isBackground)
    }
    const workers = Array.from({ length: Math.min(SYNC_CONCURRENCY, files.length) }, syncRest)
    for (const result of await Promise.allSettled(workers)) if (result.status === 'rejected') throw result.reason
  }

  /**
   * Concurrent calls for one folder share a sync, as when the partitions of a topic are created. A sync that is already
   * running may have missed the caller's change, so the caller waits for the next one.
   */
  syncFolder(folder: string, isBackground = false): Promise<void> {
    const key = `${isBackground} ${folder}`
    const syncs = this.#syncsByFolder.get(key)
    if (syncs !== undefined)
      return (syncs.next ??= syncs.running.then(() =>
        this.exists(folder) ? this.syncFolder(folder, isBackground) : undefined,
      ))
    const running = inTurn(isBackground ? this.backgroundSyncs : this.#folderSyncs, async (hasWaited) => {
      // Windows cannot open a directory, and persists directory entries together with the files.
      if (process.platform === 'win32') return
      // Skip a directory that was removed while this call waited.
      if (!hasWaited || this.exists(folder)) await this.#syncFolder(folder)
    }).finally(() => this.#syncsByFolder.delete(key))
    this.#syncsByFolder.set(key, { running })
    return running
  }

  async #syncFolder(folder: string): Promise<void> {
    const path = this.#resolve(folder)
    const number = withDiskErrors('open', folder, () => this.openFiles.withFreeDescriptor(() => fs.openSync(path, 'r')))
    const sync = (): Promise<void> =>
      new Promise((resolve, reject) => {
        this.syncCounts.started++
        fs.fsync(number, (error) => {
          this.syncCounts.completed++
          if (error) reject(diskError('sync', folder, error))
          else resolve()
        })
      })
    await this.openFiles.withTemporaryDescriptor(number, sync)
  }

  space(): VolumeSpace {
    return withDiskErrors('measure', this.#root, () => measureVolume(this.#root))
  }
}

class HostFile implements DiskFile, EvictableFile {
  readonly path: string
  readonly #disk: FileSystemDisk
  readonly #mode: 'read' | 'write'
  /** Identifies the originally opened file, to detect that the path now refers to a different one. */
  readonly #identity: string
  /** The file descriptor, or null while it is evicted. */
  #descriptor: number | null
  #size: number
  /** The number of asynchronous operations in progress: syncs, and reads that missed the page cache. */
  #operationsInFlight = 0
  #isUsed = true
  #isPinned = false
  #closed = false

  constructor(disk: FileSystemDisk, path: string, mode: keyof typeof FLAGS) {
    this.path = path
    this.#disk = disk
    this.#mode = mode === 'read' ? 'read' : 'write'
    const { number, stat } = disk.descriptor(path, mode)
    this.#descriptor = number
    this.#identity = identityOf(stat)
    this.#size = stat.size
    disk.openFiles.add(this)
  }

  size(): number {
    return this.#size
  }

  write(bytes: Uint8Array, position: number): void {
    assert(!this.#closed, 'write to a closed file')
    let written = 0
    withDiskErrors('write', this.path, () => {
      const number = this.#open()
      while (written < bytes.length) {
        written += fs.writeSync(number, bytes, written, bytes.length - written, position + written)
        this.#size = Math.max(this.#size, position + written)
      }
    })
  }

  writeParts(parts: readonly Uint8Array[], position: number): void {
    if (parts.length === 1) return this.write(parts[0], position)
    assert(!this.#closed, 'write to a closed file')
    const writtenEnd = position + withDiskErrors('write', this.path, () => fs.writevSync(this.#open(), parts, position))
    this.#size = Math.max(this.#size, writtenEnd)
    // `writev` may have written only a prefix. Writing the remainder either succeeds or throws the underlying error.
    for (const part of parts) {
      const written = Math.max(writtenEnd - position, 0)
      if (written < part.length) this.write(part.subarray(written), position + written)
      position += part.length
    }
  }

  read(into: Uint8Array, position: number): number {
    assert(!this.#closed, 'read of a closed file')
    return withDiskErrors('read', this.path, () => fs.readSync(this.#open(), into, 0, into.length, position))
  }

  async readCold(into: Uint8Array, position: number): Promise<number> {
    assert(!this.#closed, 'read of a closed file')
    const number = withDiskErrors('open', this.path, () => this.#open())
    this.#operationsInFlight++
    const read = (): Promise<number> =>
      new Promise((resolve, reject) =>
        fs.read(number, into, 0, into.length, position, (error, count) => {
          this.#endOperation()
          if (error) reject(diskError('read', this.path, error))
          else resolve(count)
        }),
      )
    return inTurn(this.#disk.coldReads, read)
  }

  truncate(size: number): void {
    assert(!this.#closed, 'truncation of a closed file')
    withDiskErrors('truncate', this.path, () => fs.ftruncateSync(this.#open(), size))
    this.#size = size
  }

  sync(isBackground: boolean): Promise<void> {
    assert(!this.#closed, 'sync of a closed file')
    const number = withDiskErrors('open', this.path, () => this.#open())
    this.#operationsInFlight++
    const sync = (): Promise<void> =>
      new Promise((resolve, reject) => {
        this.#disk.syncCounts.started++
        fs.fdatasync(number, (error) => {
          this.#disk.syncCounts.completed++
          this.#endOperation()
          if (error) reject(diskError('sync', this.path, error))
          else resolve()
        })
      })
    return isBackground ? inTurn(this.#disk.backgroundSyncs, sync) : sync()
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    if (this.#operationsInFlight === 0) this.#end()
  }

  takeRecentlyUsed(): boolean {
    const isUsed = this.#isUsed
    this.#isUsed = false
    return isUsed
  }

  get isBusy(): boolean {
    return this.#operationsInFlight > 0 || this.#isPinned
  }

  /**
   * Keeps the descriptor open until the file is closed. Called before the file is renamed or removed, because the file
   * cannot be reopened afterwards.
   */
  pin(): void {
    this.#open()
    this.#isPinned = true
  }

  evictDescriptor(): void {
    fs.closeSync(this.#descriptor!)
    this.#descriptor = null
  }

  #open(): number {
    this.#isUsed = true
    return (this.#descriptor ??= this.#reopen())
  }

  #reopen(): number {
    const { number, stat } = this.#disk.descriptor(this.path, this.#mode)
    if (identityOf(stat) !== this.#identity) {
      fs.closeSync(number)
      throw new DiskError('not-found', `open ${this.path}: the file was deleted`)
    }
    this.#disk.openFiles.add(this)
    return number
  }

  #endOperation(): void {
    this.#operationsInFlight--
    if (this.#closed && this.#operationsInFlight === 0) this.#end()
  }

  #end(): void {
    if (this.#descriptor !== null && this.#isPinned && this.#size >= LARGE_FILE_BYTES)
      fs.close(this.#descriptor, () => {})
    else if (this.#descriptor !== null) fs.closeSync(this.#descriptor)
    this.#descriptor = null
    this.#disk.openFiles.remove(this)
    this.#disk.closed(this)
  }
}

/** Runs `work` as soon as it has one of the `slots`. */
async function inTurn<Result>(
  slots: WeightedSemaphore,
  work: (hasWaited: boolean) => Promise<Result>,
): Promise<Result> {
  const hasWaited = !slots.tryTake(1)
  if (hasWaited) await slots.wait(1).taken
  try {
    return await work(hasWaited)
  } finally {
    slots.release(1)
  }
}

function syncOne(file: DiskFile, isBackground: boolean): Promise<void> {
  assert(file instanceof HostFile, 'a file of another disk')
  return file.sync(isBackground)
}

/**
 * Combines the inode number and creation time, because inode numbers of removed files are quickly reused. Returns only
 * the inode number if creation times are unavailable.
 */
function identityOf({ ino, birthtimeMs }: fs.Stats): string {
  return hasCreationTimes() ? `${ino} ${birthtimeMs}` : `${ino}`
}

/** The cached result of `hasCreationTimes`. */
let areCreationTimesReal: boolean | undefined

/** Whether real creation times are available. Without `statx`, the change time is reported as the creation time. */
function hasCreationTimes(): boolean {
  return (areCreationTimesReal ??= ['/proc', '/'].some((path) => {
    const stat = fs.statSync(path, { bigint: true, throwIfNoEntry: false })
    return stat !== undefined && stat.birthtimeNs !== stat.ctimeNs
  }))
}

function withDiskErrors<T>(what: string, path: string, run: () => T): T {
  try {
    return run()
  } catch (error) {
    throw error instanceof DiskError ? error : diskError(what, path, error)
  }
}

function diskError(what: string, path: string, error: unknown): DiskError {
  const code = codeOf(error)
  const kind = code === 'ENOSPC' || code === 'EDQUOT' ? 'no-space' : code === 'ENOENT' ? 'not-found' : 'io'
  return new DiskError(kind, `${what} ${path}: ${error instanceof Error ? error.message : String(error)}`)
}

function codeOf(error: unknown): string | undefined {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : undefined
}
