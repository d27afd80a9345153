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
import { limits } from '../../core/base/index.ts'

export interface OpenFile {
  /** Whether a read or sync in progress needs the descriptor. */
  readonly isBusy: boolean
  /** Returns whether the file was used since the last call, and clears that flag. */
  takeUse(): boolean
  /** Closes the file's descriptor. The file reopens on its next use. */
  letGo(): void
}

const SPARES = 16
const NOTHING_FILE = '/dev/null'
const DESCRIPTORS_UNKNOWN = 1024
const FILES_MIN = 16
const FILES_MAX = 65_536
const PARTITIONS_PER_FILE = 32

export class OpenFiles {
  readonly limit: number
  /** Files that hold a descriptor, in second-chance eviction order. */
  readonly #files = new Set<OpenFile>()
  readonly #spares: number[] = []
  /** The number of descriptors in use by `withTemporaryDescriptor`. */
  #heldCount = 0

  constructor(limit: number) {
    this.limit = limit
    this.#refill()
  }

  get count(): number {
    return this.#files.size
  }

  /** The number of descriptors currently used by files, directories and spares. */
  get descriptorCount(): number {
    return this.#files.size + this.#spares.length + this.#heldCount
  }

  /**
   * Runs a one-off operation, such as a directory sync, and then closes its descriptor. The descriptor is counted until
   * then.
   */
  async holding(number: number, use: () => Promise<void>): Promise<void> {
    this.#heldCount++
    try {
      await use()
    } finally {
      fs.closeSync(number)
      this.#heldCount--
    }
  }

  /** Runs a function that opens one descriptor, and frees one first if the limit is reached. */
  opening<T>(open: () => T): T {
    while (this.#files.size >= this.limit && this.#letOneGo());
    for (;;) {
      try {
        return open()
      } catch (error) {
        if (!isExhausted(error) || !(this.#letOneGo() || this.#useSpare())) throw error
      }
    }
  }

  add(file: OpenFile): void {
    this.#files.add(file)
  }

  remove(file: OpenFile): void {
    this.#files.delete(file)
    if (this.#spares.length < SPARES) this.#refill()
  }

  close(): void {
    for (const number of this.#spares.splice(0)) fs.closeSync(number)
  }

  /** Evicts one descriptor with the second-chance algorithm. Returns false if all files are busy. */
  #letOneGo(): boolean {
    let left = 2 * this.#files.size
    for (const file of this.#files) {
      if (left-- === 0) break
      this.#files.delete(file)
      if (file.isBusy || file.takeUse()) {
        this.#files.add(file)
        continue
      }
      file.letGo()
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
      while (this.#spares.length < SPARES) this.#spares.push(fs.openSync(NOTHING_FILE, 'r'))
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
  const said = Bun.spawnSync(['sh', '-c', 'ulimit -n']).stdout.toString().trim()
  if (said === 'unlimited') return Number.MAX_SAFE_INTEGER
  return Number(said) > 0 ? Number(said) : DESCRIPTORS_UNKNOWN
}

/** Returns the number of descriptors that files may use: half of the limit. The rest is for sockets and other uses. */
export function filesWithin(descriptors: number): number {
  return Math.min(Math.max(Math.floor(descriptors / 2), FILES_MIN), FILES_MAX)
}

/**
 * Returns the partition limit for a file descriptor budget. Each partition has two or three frequently used files, so
 * with many more partitions almost every access would reopen a file.
 */
export function partitionsWithin(files: number): number {
  return Math.min(files * PARTITIONS_PER_FILE, limits.PARTITIONS_MAX)
}

function isExhausted(error: unknown): boolean {
  return error instanceof Error && 'code' in error && (error.code === 'EMFILE' || error.code === 'ENFILE')
}
