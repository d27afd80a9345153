// Records in one file the partitions that this broker has created on disk. This distinguishes a lost folder from one
// that was never created, so that a partition with lost records does not open as empty.
//
//   partitions    one line per partition: "<topic id> <partition> <CRC-32 of both in hex>"
//
// A partition is recorded durably after its folder is created and before it accepts records, so a crash in between just
// recreates it. Corrupt lines are ignored. At startup, entries that are no longer in the metadata are removed from the
// file.

import type { TopicId } from '../base/index.ts'
import type { LogContext } from '../log/index.ts'
import { DiskError } from '../ports/index.ts'

const PATH = 'partitions'
const TEMPORARY_PATH = 'partitions.new'
const ROOT = ''

const encoder = new TextEncoder()

export class CreatedPartitionRegistry {
  readonly #context: LogContext
  readonly #known = new Set<string>()
  #bytes = 0

  constructor(context: LogContext) {
    this.#context = context
  }

  /**
   * Loads the entries for which `isWanted` returns true. If the file is unreadable or was never written, as in older
   * versions, the existing folders are used instead.
   */
  async load(
    existingFolders: () => Iterable<readonly [TopicId, number]>,
    isWanted: (topicId: string) => boolean,
  ): Promise<void> {
    const bytes = this.#readFile()
    const isClean = bytes !== null && this.#parse(bytes, isWanted)
    if (bytes === null)
      for (const [topicId, partition] of existingFolders()) this.#known.add(nameOf(topicId, partition))
    if (!isClean) await this.#rewriteUnlessDiskFull()
  }

  has(topicId: TopicId, partition: number): boolean {
    return this.#known.has(nameOf(topicId, partition))
  }

  /** Records newly created partitions. The entries are durable when this resolves. */
  async record(created: readonly (readonly [TopicId, number])[]): Promise<void> {
    const fresh = created
      .map(([topicId, partition]) => nameOf(topicId, partition))
      .filter((name) => !this.#known.has(name))
    if (fresh.length === 0) return
    const file = this.#context.disk.open(PATH, 'create')
    const text = encoder.encode(fresh.map((name) => this.#line(name)).join(''))
    file.write(text, this.#bytes)
    await this.#context.commits.syncNow([file], [])
    file.close()
    this.#bytes += text.length
    for (const name of fresh) this.#known.add(name)
  }

  /**
   * Removes the entry of a folder that was moved or will be deleted. The folder is then recreated when the partition is
   * next opened. If the disk is too full, the removal is not persisted. If the broker then restarts before the folder
   * is recreated, the folder is treated as lost.
   */
  async forget(topicId: TopicId, partition: number): Promise<void> {
    if (this.#known.delete(nameOf(topicId, partition))) await this.#rewriteUnlessDiskFull()
  }

  /** Reads the file. Returns null if it is missing or the read fails. */
  #readFile(): Uint8Array | null {
    const { disk } = this.#context
    if (!disk.exists(PATH)) return null
    const file = disk.open(PATH, 'read')
    try {
      const bytes = new Uint8Array(file.size())
      return bytes.subarray(0, file.read(bytes, 0))
    } catch (error) {
      if (error instanceof DiskError) return null
      throw error
    } finally {
      file.close()
    }
  }

  /** Parses the file. Returns false if it has corrupt or obsolete lines. */
  #parse(bytes: Uint8Array, isWanted: (topicId: string) => boolean): boolean {
    this.#bytes = bytes.length
    const lines = new TextDecoder().decode(bytes).split('\n')
    let isClean = lines.pop() === ''
    for (const line of lines) {
      const [topicId = '', partition = ''] = line.split(' ')
      const name = `${topicId} ${partition}`
      if (`${line}\n` === this.#line(name) && isWanted(topicId)) this.#known.add(name)
      else isClean = false
    }
    return isClean
  }

  async #rewriteUnlessDiskFull(): Promise<void> {
    try {
      await this.#rewrite()
    } catch (error) {
      if (!(error instanceof DiskError && error.code === 'no-space')) throw error
      this.#context.disk.remove(TEMPORARY_PATH)
    }
  }

  async #rewrite(): Promise<void> {
    const { disk, commits } = this.#context
    const text = encoder.encode([...this.#known].map((name) => this.#line(name)).join(''))
    const file = disk.open(TEMPORARY_PATH, 'create')
    try {
      file.truncate(0)
      file.write(text, 0)
      await commits.syncNow([file], [])
    } finally {
      file.close()
    }
    disk.rename(TEMPORARY_PATH, PATH)
    await commits.syncNow([], [ROOT])
    this.#bytes = text.length
  }

  #line(name: string): string {
    return `${name} ${this.#context.codec.crc32(encoder.encode(name)).toString(16)}\n`
  }
}

function nameOf(topicId: TopicId, partition: number): string {
  return `${topicId} ${partition}`
}
