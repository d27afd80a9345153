// The `flip-everywhere` fault: corrupts a different committed batch on every replica of one partition. Afterwards no
// replica is intact, but every batch has an intact copy.

import type { PartitionImage, TopicImage } from '../../../src/core/cluster/metadata/index.ts'
import { isSegmentPath } from '../../../src/core/storage/log/index.ts'
import { BATCH_HEADER_BYTES, baseOffsetOf, batchBytesOf, lastOffsetOf } from '../../../src/core/storage/record/index.ts'
import type { SimDisk } from '../disk.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

interface StoredBatch {
  readonly path: string
  readonly position: number
  readonly bytes: number
  readonly lastOffset: number
}

/**
 * Corrupts one batch on each replica. Returns false if the partition is not fully replicated or has too few committed
 * batches.
 */
export function corruptEveryReplica(
  cluster: ClusterSimulation,
  random: SimRandom,
  topic: TopicImage,
  { partition, replicas, isr, adding, removing }: PartitionImage,
): boolean {
  if (replicas.length < 2 || isr.length < replicas.length || adding.length + removing.length > 0) return false
  const copies: { nodeId: number; disk: SimDisk; folder: string; batches: Map<number, StoredBatch> }[] = []
  for (const nodeId of replicas) {
    const broker = cluster.brokerOf(nodeId)
    const live = broker?.life?.parts?.replicas.localPartition(topic.id, partition)?.live
    if (broker === undefined || broker === null || live === undefined) return false
    // Replicas compact independently, and a batch cannot be repaired from a differently compacted one.
    if (topic.config.cleanup === 'compact' && !topic.name.startsWith('__')) return false
    const { disk } = broker
    const { folder, startOffset, highWatermark } = live
    copies.push({ nodeId, disk, folder, batches: locateBatches(disk, folder, startOffset, highWatermark) })
  }
  const shared = [...copies[0].batches]
    .filter(([offset, batch]) => copies.every(({ batches }) => isCopyOf(batch, batches.get(offset))))
    .map(([offset]) => offset)
  if (shared.length < copies.length) return false
  const offsets = random.shuffled(shared)
  for (const [i, { nodeId, disk, folder, batches }] of copies.entries()) {
    const { path, position, bytes } = batches.get(offsets[i])!
    // Persist the recovery checkpoint, as a real operating system does within seconds and the simulated disk never
    // does. Above the checkpoint, recovery cannot distinguish corruption from a torn write.
    disk.replace(`${folder}/durable`, disk.contentOf(`${folder}/durable`))
    const byte = position + random.int(0, bytes - 1)
    cluster.say(`flip ${nodeId} ${path} at ${byte}, offset ${offsets[i]}`)
    disk.flip(path, byte, random.int(0, 7))
  }
  return true
}

/** Replicas remove finished jobs independently, so batches with the same base offset need not be copies. */
function isCopyOf(batch: StoredBatch, other: StoredBatch | undefined): boolean {
  return other?.bytes === batch.bytes && other.lastOffset === batch.lastOffset
}

/** Returns the locations of the batches in the offset range [`from`, `upTo`), keyed by base offset. */
function locateBatches(disk: SimDisk, folder: string, from: number, upTo: number): Map<number, StoredBatch> {
  const batches = new Map<number, StoredBatch>()
  for (const path of disk.paths().filter((one) => one.startsWith(`${folder}/`) && isSegmentPath(one))) {
    const content = disk.contentOf(path)
    for (let position = 0; position + BATCH_HEADER_BYTES <= content.length;) {
      const bytes = batchBytesOf(content, position)
      if (bytes < BATCH_HEADER_BYTES || position + bytes > content.length) break
      const offset = baseOffsetOf(content, position)
      const lastOffset = lastOffsetOf(content, position)
      if (offset >= from && lastOffset < upTo) batches.set(offset, { path, position, bytes, lastOffset })
      position += bytes
    }
  }
  return batches
}
