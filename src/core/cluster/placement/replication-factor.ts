// Changes the replication factor of an existing topic. A higher factor takes effect through replica growth (growth.ts).
// A lower factor removes replicas, out-of-sync ones first, and does not move the others.

import type { ClusterImage, PartitionImage, TopicImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import { replicasChanged } from './alter-partition.ts'
import { REPLICAS_LEVEL } from './in-sync.ts'
import { movedTo } from './reassignment.ts'

export const FACTOR_NEEDS_LEVEL = `changing it requires feature level ${REPLICAS_LEVEL}. Run \`naru cluster upgrade\`.`

/** Returns an error message if the replication factor cannot be set to `factor`, or null if it can. */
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

/** Clears an operator's replica count override, so that the topic's replication factor applies again. */
export function asTopicAsks(partition: PartitionImage): PartitionImage {
  const { replicasWanted, ...rest } = partition
  return replicasWanted === undefined ? partition : rest
}

/** Returns the replicas to keep at `factor`, preferring in-sync ones. Returns null if none has to be removed. */
function keptOf({ replicas, removing, isr }: PartitionImage, factor: number): readonly number[] | null {
  const wanted = replicas.filter((nodeId) => !removing.includes(nodeId))
  if (wanted.length <= factor) return null
  const inSyncFirst = [...wanted.filter((id) => isr.includes(id)), ...wanted.filter((id) => !isr.includes(id))]
  const kept = inSyncFirst.slice(0, factor)
  return wanted.filter((nodeId) => kept.includes(nodeId))
}
