// How many replicas the partitions of a topic have, changed later. A higher factor takes effect as replicas of a topic always grow
// (growth.ts): more are assigned and catch up. For a lower one replicas go, those that are not in sync first; the others stay where they
// are.

import type { ClusterImage, PartitionImage, TopicImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import { replicasChanged } from './alter-partition.ts'
import { REPLICAS_LEVEL } from './in-sync.ts'
import { movedTo } from './reassignment.ts'

export const FACTOR_NEEDS_LEVEL = `changing it requires feature level ${REPLICAS_LEVEL}. Run \`naru cluster upgrade\`.`

/** What is in the way; null: nothing. */
export function factorFault(image: ClusterImage, { config }: TopicImage, factor: number): string | null {
  if (image.featureLevel < REPLICAS_LEVEL) return FACTOR_NEEDS_LEVEL
  const { minInSyncReplicas = 1 } = config
  return factor < minInSyncReplicas ? `must be at least minInSyncReplicas, which is ${minInSyncReplicas}` : null
}

export function factorRecords(image: ClusterImage, topic: TopicImage, factor: number): readonly ClusterRecord[] {
  const records: ClusterRecord[] = [{ kind: 'replication-factor-changed', id: topic.id, replicationFactor: factor }]
  for (const known of topic.partitions.map(asTopicAsks)) {
    const target = keptOf(known, factor)
    if (target !== null) records.push(replicasChanged(topic.id, movedTo(image, topic, known, target)))
  }
  return records
}

/** The partition with as many replicas as its topic asks for from now on, whatever an operator has moved it to before. */
export function asTopicAsks(partition: PartitionImage): PartitionImage {
  const { replicasWanted, ...rest } = partition
  return replicasWanted === undefined ? partition : rest
}

/** Null: the partition has no more replicas than that. */
function keptOf({ replicas, removing, isr }: PartitionImage, factor: number): readonly number[] | null {
  const wanted = replicas.filter((nodeId) => !removing.includes(nodeId))
  if (wanted.length <= factor) return null
  const inSyncFirst = [...wanted.filter((id) => isr.includes(id)), ...wanted.filter((id) => !isr.includes(id))]
  const kept = inSyncFirst.slice(0, factor)
  return wanted.filter((nodeId) => kept.includes(nodeId))
}
