// Which partitions this broker has made on its disk, in one file beside their folders. Without it a folder that was lost could not be told
// from one that was never made, and a partition whose records are gone would open empty.
//
//   partitions    a line for each, "<topic id> <partition> <CRC-32 of that in hex>"
//
// A partition is noted, durably, after its folder was made and before it takes a record. So a crash in between makes it anew.
// Lines that are not whole are left out. At a start the file is written anew with what the metadata still knows.

import type { TopicId } from '../base/index.ts'
import type { LogContext } from '../log/index.ts'
import { DiskError } from '../ports/index.ts'

const PATH = 'partitions'
const UNNAMED = 'partitions.new'
const ROOT = ''

const encoder = new TextEncoder()

export class OpenedPartitions {
  readonly #world: LogContext
  readonly #known = new Set<string>()
  #bytes = 0

  constructor(world: LogContext) {
    this.#world = world
  }

  /**
   * Reads what is noted and keeps of it what `isWanted`. Where the file cannot be read, or a version that kept none has written the data
   * folder, the folders that are there are taken for all that was made.
   */
  async load(
    foldersThere: () => Iterable<readonly [TopicId, number]>,
    isWanted: (topicId: string) => boolean,
  ): Promise<void> {
    const bytes = this.#readFile()
    const isWhole = bytes !== null && this.#take(bytes, isWanted)
    if (bytes === null) for (const [topicId, partition] of foldersThere()) this.#known.add(nameOf(topicId, partition))
    if (!isWhole) await this.#writeAnewIfRoom()
  }

  has(topicId: TopicId, partition: number): boolean {
    return this.#known.has(nameOf(topicId, partition))
  }

  /** Durable when this resolves. */
  async note(made: readonly (readonly [TopicId, number])[]): Promise<void> {
    const fresh = made
      .map(([topicId, partition]) => nameOf(topicId, partition))
      .filter((name) => !this.#known.has(name))
    if (fresh.length === 0) return
    const file = this.#world.disk.open(PATH, 'create')
    const text = encoder.encode(fresh.map((name) => this.#line(name)).join(''))
    file.write(text, this.#bytes)
    await this.#world.commits.syncNow([file], [])
    file.close()
    this.#bytes += text.length
    for (const name of fresh) this.#known.add(name)
  }

  /**
   * The folder has been moved away or is to go: the next open makes it anew. Where there is no room to note that, a restart before the
   * next open takes it for lost.
   */
  async forget(topicId: TopicId, partition: number): Promise<void> {
    if (this.#known.delete(nameOf(topicId, partition))) await this.#writeAnewIfRoom()
  }

  /** Null: it is not there, or the device refuses its bytes. */
  #readFile(): Uint8Array | null {
    const { disk } = this.#world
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

  /** False: there are lines that are bad or not wanted any more. */
  #take(bytes: Uint8Array, isWanted: (topicId: string) => boolean): boolean {
    this.#bytes = bytes.length
    const lines = new TextDecoder().decode(bytes).split('\n')
    let isWhole = lines.pop() === ''
    for (const line of lines) {
      const [topicId = '', partition = ''] = line.split(' ')
      const name = `${topicId} ${partition}`
      if (`${line}\n` === this.#line(name) && isWanted(topicId)) this.#known.add(name)
      else isWhole = false
    }
    return isWhole
  }

  async #writeAnewIfRoom(): Promise<void> {
    try {
      await this.#writeAnew()
    } catch (error) {
      if (!(error instanceof DiskError && error.code === 'no-space')) throw error
      this.#world.disk.remove(UNNAMED)
    }
  }

  async #writeAnew(): Promise<void> {
    const { disk, commits } = this.#world
    const text = encoder.encode([...this.#known].map((name) => this.#line(name)).join(''))
    const file = disk.open(UNNAMED, 'create')
    try {
      file.truncate(0)
      file.write(text, 0)
      await commits.syncNow([file], [])
    } finally {
      file.close()
    }
    disk.rename(UNNAMED, PATH)
    await commits.syncNow([], [ROOT])
    this.#bytes = text.length
  }

  #line(name: string): string {
    return `${name} ${this.#world.codec.crc32(encoder.encode(name)).toString(16)}\n`
  }
}

function nameOf(topicId: TopicId, partition: number): string {
  return `${topicId} ${partition}`
}
