// A test broker with simulated archive storage, and a topic configuration with small segments that are archived
// quickly.

import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { SimArchive } from '../../../sim/archive.ts'
import { QueueRig } from '../queues/queue-rig.ts'

export const HOUR_MS = 60 * 60_000
export const ARCHIVE_COPY_CONFIG: TopicConfigPatch = {
  archive: 'copy',
  segmentBytes: 64 * 1024,
  retentionBytes: 0,
  segmentMs: HOUR_MS,
}
/** The number of padded records that fill a segment of the minimum size. */
export const RECORDS_PER_SEGMENT = 8

export class ArchiveRig extends QueueRig {
  readonly archive: SimArchive

  /**
   * Creates the rig. If `before` is given, the archive starts with the objects of that lost cluster. `config` sets the
   * topic defaults.
   */
  constructor(
    before: SimArchive | null = null,
    config: TopicConfigPatch = {},
    settings: { raisePolicy?: 'hold' } = {},
  ) {
    const clock = (): QueueRig['clock'] => this.clock
    const archive = new SimArchive(clock)
    const topicDefaults = { partitions: 1, replicationFactor: 3, config }
    super({
      seed: before === null ? 1 : 2,
      settings: { archive: { archive, cacheBytes: 16 << 20 }, topicDefaults, ...settings },
    })
    this.archive = archive
    for (const [name, bytes] of before?.objects ?? []) archive.objects.set(name, bytes)
  }

  /**
   * Produces enough padded records to fill `count` segments and returns their values. Each value starts with its
   * sequence number, counted from `from`.
   */
  fillSegments(topic: string, count: number, from = 0): string[] {
    const values: string[] = []
    for (let i = from; i < from + count * RECORDS_PER_SEGMENT; i++) {
      values.push(`${i} ${'x'.repeat(8_000)}`)
      this.produce(topic, values.slice(-1))
    }
    return values
  }

  localStart(topic: string): number {
    const status = this.run(this.broker.statuses(this.broker.image.topicNamed(topic)!)).get(0)!
    return status.localStartOffset ?? -1
  }
}
