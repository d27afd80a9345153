// Persists the high watermarks of this broker's replicated partitions in the file `high-watermarks`.
// It has one line per partition: "<topic id> <partition> <high watermark> <leader epoch of the last committed record>".
//
// The file is written periodically and at a clean stop, never on the path of a request, so each value is a lower bound.
// After a restart it lets a leader serve the committed records, and keeps a follower from truncating them.

import { forEachTimeSliced, SerialExecutor, type TopicId } from '../../foundation/base/index.ts'
import type { LogContext } from '../../storage/log/index.ts'
import type { HighWatermarkWithEpoch } from '../../storage/partition/index.ts'
import { readChecksummedFile, writeChecksummedFile } from './checksummed-file.ts'
import type { LocalPartition } from './local-partition.ts'

const PATH = 'high-watermarks'

export class WatermarkCheckpoint {
  readonly #context: LogContext
  /** Entries read at startup whose partitions have not been opened yet. */
  readonly #loaded = new Map<string, HighWatermarkWithEpoch>()
  readonly #writes = new SerialExecutor()
  #text = ''

  constructor(context: LogContext) {
    this.#context = context
  }

  async load(): Promise<void> {
    this.#text = readChecksummedFile(this.#context, PATH) ?? ''
    await forEachTimeSliced(this.#context.clock, this.#text.split('\n').slice(0, -1), (line) => {
      const [topicId, partition, offset, epoch] = line.split(' ')
      this.#loaded.set(`${topicId} ${partition}`, { offset: Number(offset), epoch: Number(epoch) })
    })
  }

  /** Removes and returns the stored high watermark and leader epoch of a partition that is being opened. */
  take(topicId: TopicId, partition: number): HighWatermarkWithEpoch | undefined {
    const key = `${topicId} ${partition}`
    const point = this.#loaded.get(key)
    this.#loaded.delete(key)
    return point
  }

  /**
   * Writes the file if a value has changed. A partition with only one replica needs no entry, because all of its synced
   * records are committed.
   */
  save(partitions: Iterable<LocalPartition>): Promise<void> {
    return this.#writes.run(async () => {
      let text = ''
      await forEachTimeSliced(this.#context.clock, partitions, ({ topicId, partition, image, live }) => {
        const point = image?.replicas.length === 1 ? null : live.commitPoint
        if (point !== null) text += `${topicId} ${partition} ${point.offset} ${point.epoch}\n`
      })
      if (text !== this.#text && (await writeChecksummedFile(this.#context, PATH, text))) this.#text = text
    })
  }
}
