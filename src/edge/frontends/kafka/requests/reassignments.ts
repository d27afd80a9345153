// Moves replicas and lists the moves in progress. Kafka's tools also change a replication factor in this way.

import { findPartition, type PartitionImage, type TopicImage } from '../../../../core/cluster/metadata/index.ts'
import { Failure, SUCCESS } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { topicFailure } from '../protocol/refusals.ts'
import type { Call } from './call.ts'
import { isListed } from './cluster.ts'
import { findTopic, UNKNOWN_PARTITION } from './leaders.ts'
import { changeTopic } from './topic-changes.ts'

type Move = KafkaRequest<'AlterPartitionReassignments'>['topics'][number]['partitions'][number]

const UNFIT_BROKERS = new Failure(
  'INVALID_REPLICA_ASSIGNMENT',
  'A partition needs 1 to 7 distinct brokers, and the new ones must be live',
)

export async function alterPartitionReassignments(
  request: KafkaRequest<'AlterPartitionReassignments'>,
  call: Call,
): Promise<KafkaResponse<'AlterPartitionReassignments'>> {
  const denial = call.clusterDenial('reassignPartition')
  if (denial !== null) return denial
  const behind = await call.broker.member.catchUp()
  if (behind !== null) return topicFailure(behind)
  const responses = await call.map(request.topics, async ({ name, partitions }) => {
    const topic = findTopic(call, 'getTopic', name)
    if (topic instanceof Failure) return { name, partitions: partitions.map((move) => ({ ...move, ...topic })) }
    const failures = await call.mapConcurrently(partitions, (move) => reassign(topic, move, call))
    const result = (await adoptReplicaCount(topic, call)) ?? SUCCESS
    return { name, partitions: partitions.map((move, i) => ({ ...move, ...(failures[i] ?? result) })) }
  })
  return { ...SUCCESS, responses }
}

/** Null as the list of replicas cancels a move. */
async function reassign(
  topic: TopicImage,
  { partitionIndex: partition, replicas }: Move,
  call: Call,
): Promise<Failure | null> {
  const { image, member } = call.permitted
  const known = findPartition(topic, partition)
  if (known === undefined) return UNKNOWN_PARTITION
  if (replicas === null && known.adding.length + known.removing.length === 0)
    return new Failure('NO_REASSIGNMENT_IN_PROGRESS')
  if (replicas !== null) {
    if (replicas.join() === targetOf(known).join()) return null
    if (new Set(replicas).size < replicas.length || replicas.some((nodeId) => image.broker(nodeId) === null))
      return UNFIT_BROKERS
    const { minInSyncReplicas = 1 } = topic.config
    if (replicas.length < Math.min(minInSyncReplicas, targetOf(known).length))
      return new Failure(
        'INVALID_REPLICA_ASSIGNMENT',
        `A partition needs at least min.insync.replicas (${minInSyncReplicas}) replicas`,
      )
  }
  const target = replicas ?? replicasToRestore(known)
  const reply = await member.operate({ kind: 'reassign-partition', name: topic.name, partition, replicas: target })
  if (reply.kind !== 'partition-set') return reply.kind === 'operation-refused' ? UNFIT_BROKERS : topicFailure(reply)
  call.auditChange(
    { topic: topic.name, partition },
    { changes: { replicas: { from: targetOf(known), to: targetOf(reply.partition) } } },
  )
  return null
}

/**
 * Kafka's cancellation also removes the new replicas that have caught up. Returns null, which keeps them, if the
 * previous replicas are unknown or one of them no longer exists.
 */
function replicasToRestore({ replicasBefore = [], replicas, adding }: PartitionImage): readonly number[] | null {
  const exists = (nodeId: number): boolean => replicas.includes(nodeId) && !adding.includes(nodeId)
  return replicasBefore.length > 0 && replicasBefore.every(exists) ? replicasBefore : null
}

/** If the moves have given all partitions a new number of replicas, makes it the factor for later partitions too. */
async function adoptReplicaCount(before: TopicImage, call: Call): Promise<Failure | null> {
  await call.broker.member.catchUp()
  const replicationFactor = commonReplicaCount(call.broker.image.topicById(before.id) ?? before)
  if (replicationFactor === null || replicationFactor === commonReplicaCount(before)) return null
  const changed = await changeTopic(
    call,
    { kind: 'alter-topic', name: before.name, config: {}, replicationFactor },
    false,
  )
  return changed instanceof Failure ? changed : null
}

function commonReplicaCount({ partitions }: TopicImage): number | null {
  const [count, ...others] = new Set(partitions.map((one) => targetOf(one).length))
  return others.length === 0 ? count : null
}

function targetOf({ replicas, removing }: PartitionImage): number[] {
  return replicas.filter((nodeId) => !removing.includes(nodeId))
}

export async function listPartitionReassignments(
  request: KafkaRequest<'ListPartitionReassignments'>,
  call: Call,
): Promise<KafkaResponse<'ListPartitionReassignments'>> {
  const wanted = request.topics && new Map(request.topics.map((one) => [one.name, new Set(one.partitionIndexes)]))
  const topics = await call.map(call.broker.image.topics(), ({ name, partitions }) => ({
    name,
    partitions: partitions
      .filter(({ adding, removing }) => adding.length + removing.length > 0)
      .filter(({ partition }) => wanted === null || wanted.get(name)?.has(partition))
      .map(({ partition, replicas, adding, removing }) => {
        return { partitionIndex: partition, replicas, addingReplicas: adding, removingReplicas: removing }
      }),
  }))
  return { ...SUCCESS, topics: topics.filter(({ name, partitions }) => partitions.length > 0 && isListed(call, name)) }
}
