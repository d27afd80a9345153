// The file descriptor cache of the disk. Logs may keep any number of files open, but only a limited number hold a
// descriptor. A file that was not used recently is evicted and reopened on its next use, so thousands of partitions
// work with a small `ulimit -n`.
//
// Written data stays in the page cache, and a later sync reopens the file. That sync still sees an intervening
// write-back failure, because Linux reports an unseen error to the next descriptor that syncs.
//
// Sockets also use descriptors and are accepted without any check, so a few spares are reserved. If the process runs
// out, an idle file or a spare is closed, so clients cannot make opening a file fail.

import * as fs from 'node:fs'
import { childEnvironment } from './secret-variable.ts'
import { limits } from '../../core/foundation/base/index.ts'

export interface EvictableFile {
  /** Whether a read or sync in progress needs the descriptor. */
  readonly isBusy: boolean
  /** Returns whether the file was used since the last call, and clears that flag. */
  takeRecentlyUsed(): boolean
  /** Closes the file's descriptor. The file reopens on its next use. */
  evictDescriptor(): void
}

const SPARES = 16
const NULL_DEVICE = '/dev/null'
const FALLBACK_DESCRIPTOR_LIMIT = 1024
const FILES_MIN = 16
const FILES_MAX = 65_536
const PARTITIONS_PER_FILE = 32

export class FileDescriptorCache {
  readonly limit: number
  /** Files that hold a descriptor, in second-chance eviction order. */
  readonly #files = new Set<EvictableFile>()
  readonly #spares: number[] = []
  /** The number of descriptors in use by `withTemporaryDescriptor`. */
  #temporaryCount = 0

  constructor(limit: number) {
    this.limit = limit
    this.#refill()
  }

  get count(): number {
    return this.#files.size
  }

  /** The number of descriptors currently used by files, directories and spares. */
  get descriptorCount(): number {
    return this.#files.size + this.#spares.length + this.#temporaryCount
  }

  /**
   * Runs a one-off operation, such as a directory sync, and then closes its descriptor. The descriptor is included in
   * `descriptorCount` until it is closed.
   */
  async withTemporaryDescriptor(number: number, use: () => Promise<void>): Promise<void> {
    this.#temporaryCount++
    try {
      await use()
    } finally {
      fs.closeSync(number)
      this.#temporaryCount--
    }
  }

  /** Runs a function that opens one descriptor, and frees one first if the limit is reached. */
  withFreeDescriptor<T>(open: () => T): T {
    while (this.#files.size >= this.limit && this.#evictOne());
    for (;;) {
      try {
        return open()
      } catch (error) {
        if (!isExhausted(error) || !(this.#evictOne() || this.#useSpare())) throw error
      }
    }
  }

  add(file: EvictableFile): void {
    this.#files.add(file)
  }

  remove(file: EvictableFile): void {
    this.#files.delete(file)
    if (this.#spares.length < SPARES) this.#refill()
  }

  close(): void {
    for (const number of this.#spares.splice(0)) fs.closeSync(number)
  }

  /** Evicts one descriptor with the second-chance algorithm. Returns false if all files are busy. */
  #evictOne(): boolean {
    let left = 2 * this.#files.size
    for (const file of this.#files) {
      if (left-- === 0) break
      this.#files.delete(file)
      if (file.isBusy || file.takeRecentlyUsed()) {
        this.#files.add(file)
        continue
      }
      file.evictDescriptor()
      return true
    }
    return false
  }

  #useSpare(): boolean {
    const spare = this.#spares.pop()
    if (spare !== undefined) fs.closeSync(spare)
    return spare !== undefined
  }

  #refill(): void {
    // Windows has no practical descriptor limit.
    if (process.platform === 'win32') return
    try {
      while (this.#spares.length < SPARES) this.#spares.push(fs.openSync(NULL_DEVICE, 'r'))
    } catch (error) {
      if (!isExhausted(error)) throw error
    }
  }
}

/** Returns the process's file descriptor limit, from /proc on Linux and from `ulimit` elsewhere. */
export function descriptorLimit(): number {
  try {
    const line = /^Max open files\s+(\d+|unlimited)/m.exec(fs.readFileSync('/proc/self/limits', 'utf8'))
    if (line !== null) return Number(line[1] === 'unlimited' ? Number.MAX_SAFE_INTEGER : line[1])
  } catch {
    // /proc is not available on this platform.
  }
  if (process.platform === 'win32') return Number.MAX_SAFE_INTEGER
  const output = Bun.spawnSync(['sh', '-c', 'ulimit -n'], { env: childEnvironment() }).stdout.toString().trim()
  if (output === 'unlimited') return Number.MAX_SAFE_INTEGER
  return Number(output) > 0 ? Number(output) : FALLBACK_DESCRIPTOR_LIMIT
}

/**
 * Returns the number of descriptors that are available for files, which is half of the limit. The rest is for sockets
 * and other uses.
 */
export function maxOpenFilesForDescriptorLimit(descriptors: number): number {
  return Math.min(Math.max(Math.floor(descriptors / 2), FILES_MIN), FILES_MAX)
}

/**
 * Returns the maximum number of partitions for a given number of file descriptors. Each partition has two or three
 * frequently used files. With many more partitions than this limit, almost every access would reopen a file.
 */
export function maxPartitionsForOpenFiles(files: number): number {
  return Math.min(files * PARTITIONS_PER_FILE, limits.PARTITIONS_MAX)
}

function isExhausted(error: unknown): boolean {
  return error instanceof Error && 'code' in error && (error.code === 'EMFILE' || error.code === 'ENFILE')
}
