// Finds the partitioner that has placed the recent keys of a topic. No sample describes the next producer, so the result
// is only advice.

import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { FetchService } from '../../data/fetch/index.ts'
import { type Partitioner, PARTITIONERS } from '../../foundation/base/index.ts'
import { hashOfKey, HashSlotToPartitionTable, RecordReader } from '../../storage/record/index.ts'
import { readRecordsFrom } from '../redelivery/index.ts'

/** One key fits a wrong partitioner once in as many times as there are partitions. */
const KEYS_MIN = 32
const SAMPLED_PARTITIONS_MAX = 32
const SAMPLE = { recordsMax: 64, bytesMax: 256 * 1024, tags: null, offsets: null, isKeyed: false, takesExpired: false }

/** Resolves to null unless enough distinct keys all fit one partitioner. */
export async function detectPartitioner(fetchPath: FetchService, topic: TopicImage): Promise<Partitioner | null> {
  const route = fetchPath.route(topic.id)
  if (route === null || route.active.length < 2) return null
  const statuses = await fetchPath.statuses(topic)
  const keys = new Set<number>()
  const reader = new RecordReader()
  let fitting = PARTITIONERS.map((partitioner) => new HashSlotToPartitionTable(route.active, partitioner))
  for (const partition of route.active.slice(0, SAMPLED_PARTITIONS_MAX)) {
    const { startOffset = 0, lastStableOffset: end = 0 } = statuses.get(partition) ?? {}
    const read =
      end > startOffset
        ? await readRecordsFrom(fetchPath, route, partition, Math.max(startOffset, end - SAMPLE.recordsMax), SAMPLE)
        : null
    for (const batch of read?.batches ?? []) {
      if (!reader.open(batch, 0, fetchPath.codec)) continue
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const { key, keyStart, keyEnd } = record
        // librdkafka scatters empty keys.
        if (keyStart < 0 || keyStart === keyEnd) continue
        keys.add(hashOfKey(key, keyStart, keyEnd))
        fitting = fitting.filter((table) => table.partitionOfKey(key, keyStart, keyEnd) === partition)
      }
    }
  }
  return keys.size >= KEYS_MIN && fitting.length === 1 ? fitting[0].partitioner : null
}
