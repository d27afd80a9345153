// The folders of partitions on disk, named by topic id and partition number. Those whose deletion is committed are removed, one file a
// turn; those of topics that the metadata does not know are never deleted but set aside and reported.
//
//   <partition>        the first folder that this broker has made for it
//   <partition>.<n>    the nth after that: the one before was damaged, or the partition had gone to other brokers and has come back. The
//                      latest is in use. No folder is renamed: the journal of the disk may hold something of its files.

import { isTopicId, Serial, type TopicId } from '../base/index.ts'
import type { ClusterImage, TopicImage } from '../cluster/index.ts'
import type { LogContext } from '../log/index.ts'
import { DiskError } from '../ports/index.ts'

export const TOPICS_FOLDER = 'topics'
const STRAY_FOLDER = 'stray'

function folderOf(topicId: TopicId, partition: number): string {
  return `${TOPICS_FOLDER}/${topicId}/${partition}`
}

const NAME = /^(\d+)(?:\.(\d+))?$/

export class PartitionFolders {
  readonly #context: LogContext
  /** Folders of deleted topics go one after the other, beside all else. */
  readonly #sweeps = new Serial()
  #isClosing = false
  /** By the first folder of a partition, which one is in use where it is not that one. */
  readonly #latest = new Map<string, number>()
  /** By the first folder too, those of damaged replicas that are kept until their successors are whole. */
  readonly #damaged = new Map<string, string>()

  constructor(context: LogContext) {
    this.#context = context
  }

  /** Before the first use, once. */
  setStraysAside(image: ClusterImage): void {
    const { disk, events } = this.#context
    for (const name of disk.list(TOPICS_FOLDER)) {
      const topic = isTopicId(name) ? image.topicById(name) : null
      if (topic !== null) {
        this.#sweepRetired(topic)
        this.#findRenewed(topic.id)
        continue
      }
      if (isTopicId(name) && image.isDeleted(name)) {
        this.sweepTopic(name)
        continue
      }
      disk.createFolder(STRAY_FOLDER)
      let folder = `${STRAY_FOLDER}/${name}`
      while (disk.exists(folder)) folder += '.again'
      disk.rename(`${TOPICS_FOLDER}/${name}`, folder)
      events.warn('stray-topic-folder', { folder })
    }
  }

  /** Topic and partition of all that there are folders of, in topics that the image knows. */
  *there(image: ClusterImage): Generator<readonly [TopicId, number]> {
    const { disk } = this.#context
    for (const { id } of image.topics()) {
      const partitions = disk.list(`${TOPICS_FOLDER}/${id}`).map((name) => NAME.exec(name)?.[1])
      for (const partition of new Set(partitions)) if (partition !== undefined) yield [id, Number(partition)]
    }
  }

  /** Of the folders of a partition the latest is in use, and the first is that of a damaged replica. */
  #findRenewed(topicId: TopicId): void {
    const numbers = new Map<string, number[]>()
    for (const name of this.#context.disk.list(`${TOPICS_FOLDER}/${topicId}`)) {
      const [, partition, number = 0] = NAME.exec(name) ?? []
      if (partition === undefined) continue
      numbers.getOrInsertComputed(folderOf(topicId, Number(partition)), () => []).push(Number(number))
    }
    for (const [first, there] of numbers) {
      there.sort((a, b) => a - b)
      const latest = there.pop()!
      if (latest > 0) this.#latest.set(first, latest)
      const [oldest, ...others] = there.map((number) => (number === 0 ? first : `${first}.${number}`))
      if (oldest !== undefined) this.#damaged.set(first, oldest)
      this.sweep(others)
    }
  }

  inUse(topicId: TopicId, partition: number): string {
    const first = folderOf(topicId, partition)
    const latest = this.#latest.get(first)
    return latest === undefined ? first : `${first}.${latest}`
  }

  /** The replica is damaged: the next open makes a new folder. Of several in a row that were, the first has most, and is kept. */
  renew(topicId: TopicId, partition: number): void {
    const first = folderOf(topicId, partition)
    const before = this.inUse(topicId, partition)
    if (this.#damaged.has(first)) this.sweep([before])
    else this.#damaged.set(first, before)
    this.#latest.set(first, (this.#latest.get(first) ?? 0) + 1)
  }

  /** The folder in use is the successor of a damaged one that is still there. */
  isRenewed(topicId: TopicId, partition: number): boolean {
    return this.#damaged.has(folderOf(topicId, partition))
  }

  get isAnyRenewed(): boolean {
    return this.#damaged.size > 0
  }

  /**
   * The successor of a damaged replica is whole, and the damaged one goes, durably: were it to come back in a power loss, the successor
   * would not be trusted. False: there is none.
   */
  removeDamaged(topicId: TopicId, partition: number): boolean {
    const first = folderOf(topicId, partition)
    const damaged = this.#damaged.get(first)
    if (damaged === undefined) return false
    this.#damaged.delete(first)
    void this.#sweeps.run(async () => {
      await this.#trySweep(damaged)
      // A sync that fails has ended the broker.
      if (!this.#isClosing) await this.#context.commits.syncNow([], [`${TOPICS_FOLDER}/${topicId}`]).catch(() => {})
    })
    return true
  }

  /** All that there is of the partition goes. Should it come back, it gets another folder. */
  remove(topicId: TopicId, partition: number): void {
    this.removeDamaged(topicId, partition)
    this.sweep([this.inUse(topicId, partition)])
    const first = folderOf(topicId, partition)
    this.#latest.set(first, (this.#latest.get(first) ?? 0) + 1)
  }

  /** The topic's deletion is committed: all its folders go. */
  sweepTopic(topicId: TopicId): void {
    const folder = `${TOPICS_FOLDER}/${topicId}`
    const partitions = this.#context.disk.list(folder)
    this.sweep([...partitions.map((partition) => `${folder}/${partition}`), folder])
  }

  /** A file a turn: removing a large one takes a while. What a stop or a crash leaves, the next start removes. */
  sweep(folders: readonly string[]): void {
    void this.#sweeps.run(async () => {
      for (const folder of folders) await this.#trySweep(folder)
    })
  }

  async #trySweep(folder: string): Promise<void> {
    try {
      await this.#remove(folder)
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      this.#context.events.error('folder-not-removed', { folder, why: error.message })
    }
  }

  async #remove(folder: string): Promise<void> {
    const { disk, clock } = this.#context
    for (const file of disk.list(folder)) {
      if (this.#isClosing) return
      disk.remove(`${folder}/${file}`)
      await new Promise<void>((resolve) => clock.nextTurn(resolve))
    }
    if (!this.#isClosing) disk.remove(folder)
  }

  /** Folders of partitions whose removal is committed, by their numbers. */
  #sweepRetired({ id, partitions, nextPartition }: TopicImage): void {
    if (partitions.length === nextPartition) return
    const there = new Set(partitions.map(({ partition }) => String(partition)))
    for (const name of this.#context.disk.list(`${TOPICS_FOLDER}/${id}`)) {
      const partition = NAME.exec(name)?.[1] ?? nextPartition
      if (Number(partition) < nextPartition && !there.has(String(partition)))
        this.sweep([`${TOPICS_FOLDER}/${id}/${name}`])
    }
  }

  /** Ends the removal under way; the next start goes on with it. */
  async close(): Promise<void> {
    this.#isClosing = true
    await this.#sweeps.idle()
  }
}
