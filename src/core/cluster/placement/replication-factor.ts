// Changes the replication factor of an existing topic. A higher factor takes effect through replica growth (growth.ts).
// A lower factor removes replicas, out-of-sync ones first, and does not move the others.

import type { ClusterImage, PartitionImage, TopicImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import { replicasChangedRecord } from './alter-partition.ts'
import { REPLICATION_FEATURE_LEVEL } from './in-sync.ts'
import { startReassignment } from './reassignment.ts'

export const REPLICATION_UPGRADE_REQUIRED_MESSAGE =
  `changing it requires feature level ${REPLICATION_FEATURE_LEVEL}. ` + 'Run `naru cluster upgrade`.'

/** Returns an error message if the replication factor cannot be set to `factor`, or null if it can. */
export function validateReplicationFactor(image: ClusterImage, { config }: TopicImage, factor: number): string | null {
  if (image.featureLevel < REPLICATION_FEATURE_LEVEL) return REPLICATION_UPGRADE_REQUIRED_MESSAGE
  const { minInSyncReplicas = 1 } = config
  return factor < minInSyncReplicas ? `must be at least minInSyncReplicas, which is ${minInSyncReplicas}` : null
}

export function replicationFactorRecords(
  image: ClusterImage,
  topic: TopicImage,
  factor: number,
): readonly ClusterRecord[] {
  const records: ClusterRecord[] = [{ kind: 'replication-factor-changed', id: topic.id, replicationFactor: factor }]
  for (const known of topic.partitions.map(clearReplicaCountOverride)) {
    const target = replicasToKeep(known, factor)
    if (target !== null) records.push(replicasChangedRecord(topic.id, startReassignment(image, topic, known, target)))
  }
  return records
}

/** Clears an operator's replica count override, so that the topic's replication factor applies again. */
export function clearReplicaCountOverride(partition: PartitionImage): PartitionImage {
  const { replicasWanted, ...rest } = partition
  return replicasWanted === undefined ? partition : rest
}

/**
 * Returns the replicas to keep if the replication factor is lowered to `factor`. Prefers in-sync replicas. Returns null
 * if no replica has to be removed.
 */
function replicasToKeep({ replicas, removing, isr }: PartitionImage, factor: number): readonly number[] | null {
  const wanted = replicas.filter((nodeId) => !removing.includes(nodeId))
  if (wanted.length <= factor) return null
  const inSyncFirst = [...wanted.filter((id) => isr.includes(id)), ...wanted.filter((id) => !isr.includes(id))]
  const retained = inSyncFirst.slice(0, factor)
  return wanted.filter((nodeId) => retained.includes(nodeId))
}
