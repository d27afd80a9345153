// Records in one file the partitions that this broker has created on disk. This distinguishes a lost folder from one
// that was never created, so that a partition with lost records does not open as empty.
//
//   partitions    one line per partition: "<topic id> <partition> <CRC-32 of both in hex>"
//
// A partition is recorded durably after its folder is created and before it accepts records, so a crash in between just
// recreates it. Corrupt lines are ignored. The entries of deleted topics are removed from the file at startup, and
// when they outnumber the others.

import type { TopicId } from '../../foundation/base/index.ts'
import type { LogContext } from '../../storage/log/index.ts'
import { DiskError } from '../../foundation/ports/index.ts'

const PATH = 'partitions'
const TEMPORARY_PATH = 'partitions.new'
const ROOT = ''
const OBSOLETE_LINES_MIN = 1_000

const encoder = new TextEncoder()

export class CreatedPartitionRegistry {
  readonly #context: LogContext
  /** The partitions by topic id. */
  readonly #known = new Map<string, Set<number>>()
  #bytes = 0
  /** Number of lines in the file, and how many of them belong to deleted topics. */
  #lineCount = 0
  #obsoleteCount = 0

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
    if (bytes === null) for (const [topicId, partition] of existingFolders()) this.#add(topicId, partition)
    if (!isClean) await this.#rewriteUnlessDiskFull()
  }

  has(topicId: TopicId, partition: number): boolean {
    return this.#known.get(topicId)?.has(partition) === true
  }

  /** Records newly created partitions. The entries are durable when this resolves. */
  async record(created: readonly (readonly [TopicId, number])[]): Promise<void> {
    const fresh = created.filter(([topicId, partition]) => !this.has(topicId, partition))
    if (fresh.length === 0) return
    const file = this.#context.disk.open(PATH, 'create')
    const text = encoder.encode(fresh.map(([topicId, partition]) => this.#line(topicId, partition)).join(''))
    file.write(text, this.#bytes)
    await this.#context.commits.syncNow([file], [])
    file.close()
    this.#bytes += text.length
    this.#lineCount += fresh.length
    for (const [topicId, partition] of fresh) this.#add(topicId, partition)
  }

  /**
   * Removes the entry of a folder that was moved or will be deleted. The folder is then recreated when the partition is
   * next opened. If the disk is too full, the removal is not persisted. If the broker then restarts before the folder
   * is recreated, the folder is treated as lost.
   */
  async forget(topicId: TopicId, partition: number): Promise<void> {
    if (this.#known.get(topicId)?.delete(partition) === true) await this.#rewriteUnlessDiskFull()
  }

  /** Removes the entries of a topic whose deletion is committed. */
  async forgetTopic(topicId: TopicId): Promise<void> {
    this.#obsoleteCount += this.#known.get(topicId)?.size ?? 0
    this.#known.delete(topicId)
    if (this.#obsoleteCount > Math.max(this.#lineCount / 2, OBSOLETE_LINES_MIN)) await this.#rewriteUnlessDiskFull()
  }

  #add(topicId: string, partition: number): void {
    this.#known.getOrInsertComputed(topicId, () => new Set()).add(partition)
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
    this.#lineCount = lines.length
    for (const line of lines) {
      const [topicId = '', partition = ''] = line.split(' ')
      if (`${line}\n` === this.#line(topicId, Number(partition)) && isWanted(topicId))
        this.#add(topicId, Number(partition))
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
    const lines = [...this.#known].flatMap(([topicId, partitions]) =>
      Array.from(partitions, (partition) => this.#line(topicId, partition)),
    )
    const text = encoder.encode(lines.join(''))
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
    this.#lineCount = lines.length
    this.#obsoleteCount = 0
  }

  #line(topicId: string, partition: number): string {
    const name = `${topicId} ${partition}`
    return `${name} ${this.#context.codec.crc32(encoder.encode(name)).toString(16)}\n`
  }
}
