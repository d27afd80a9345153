// Operations on topics and their partitions under /v1/topics. Reads use this broker's metadata image, and the
// controller decides changes.

import type { TopicRoute } from '../../../core/replicas/index.ts'
import { FACTOR_NEEDS_LEVEL, REPLICAS_LEVEL } from '../../../core/cluster/index.ts'
import {
  PartitionRetire,
  PartitionsAdd,
  PartitionsAddShape,
  PartitionShape,
  partitionView,
  Problem,
  problemOf,
  readShape,
  TopicAlter,
  TopicAlterShape,
  TopicCreate,
  TopicCreateShape,
  TopicDeletedShape,
  TopicShape,
  TopicTrim,
  TrimmedShape,
} from '../../wire/index.ts'
import {
  jsonAnswer,
  problemAnswer,
  change,
  topicAnswer,
  defined,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

export const topicOperations: readonly Operation[] = [
  {
    id: 'createTopic',
    method: 'PUT',
    path: '/v1/topics/{topic}',
    leader: 'any',
    needs: [['create', 'topic']],
    tag: 'topics',
    summary: 'Create a topic',
    body: { shape: TopicCreateShape, isOptional: true },
    answers: {
      201: { about: 'The topic was created.', shape: TopicShape },
      200: { about: 'The topic already exists, and its settings match the request.', shape: TopicShape },
    },
    problems: ['malformed', 'invalid', 'internal-topic', 'topic-exists', 'limit-reached'],
    run: createTopic,
  },
  {
    id: 'getTopic',
    method: 'GET',
    path: '/v1/topics/{topic}',
    leader: 'topic-view',
    needs: [['describe', 'topic']],
    tag: 'topics',
    summary: 'Get a topic',
    answers: { 200: { about: 'The topic with its partitions and settings.', shape: TopicShape } },
    problems: ['invalid', 'unknown-topic'],
    run: getTopic,
  },
  {
    id: 'alterTopic',
    method: 'PATCH',
    path: '/v1/topics/{topic}',
    leader: 'any',
    needs: [['alter', 'topic']],
    tag: 'topics',
    summary: 'Change the settings or the replication factor of a topic',
    body: { shape: TopicAlterShape, isOptional: false },
    answers: { 200: { about: 'The updated topic.', shape: TopicShape } },
    problems: ['malformed', 'invalid', 'internal-topic', 'unknown-topic'],
    run: alterTopic,
  },
  {
    id: 'deleteTopic',
    method: 'DELETE',
    path: '/v1/topics/{topic}',
    leader: 'any',
    needs: [['delete', 'topic']],
    tag: 'topics',
    summary: 'Delete a topic and its records',
    answers: { 200: { about: 'The topic was deleted.', shape: TopicDeletedShape } },
    problems: ['invalid', 'internal-topic', 'unknown-topic'],
    run: deleteTopic,
  },
  {
    id: 'addPartitions',
    method: 'POST',
    path: '/v1/topics/{topic}/partitions',
    leader: 'any',
    needs: [['alter', 'topic']],
    tag: 'topics',
    summary: 'Increase the partition count of a topic',
    body: { shape: PartitionsAddShape, isOptional: false },
    answers: { 200: { about: 'The updated topic.', shape: TopicShape } },
    problems: ['malformed', 'invalid', 'internal-topic', 'unknown-topic', 'limit-reached'],
    run: addPartitions,
  },
  {
    id: 'retirePartition',
    method: 'POST',
    path: '/v1/topics/{topic}/partitions/{partition}/retire',
    leader: 'any',
    needs: [['alter', 'topic']],
    tag: 'topics',
    summary: 'Retire a partition',
    body: { shape: PartitionRetire, isOptional: false },
    answers: {
      200: {
        about:
          'The updated topic. The retired partition accepts no new records, and stays readable until it is deleted after `afterMs`.',
        shape: TopicShape,
      },
    },
    problems: ['malformed', 'invalid', 'internal-topic', 'unknown-topic', 'unknown-partition', 'last-partition'],
    run: retirePartition,
  },
  {
    id: 'trimTopic',
    method: 'POST',
    path: '/v1/topics/{topic}/trim',
    leader: 'topic',
    needs: [['alter', 'topic']],
    tag: 'topics',
    summary: 'Delete the records of a partition below an offset',
    body: { shape: TopicTrim, isOptional: false },
    answers: { 200: { about: 'The new log start offset.', shape: TrimmedShape } },
    problems: ['malformed', 'invalid', 'internal-topic', 'unknown-topic', 'unknown-partition', 'beyond-end'],
    run: trimTopic,
  },
  {
    id: 'getPartition',
    method: 'GET',
    path: '/v1/topics/{topic}/partitions/{partition}',
    leader: 'partition-view',
    needs: [['describe', 'topic']],
    tag: 'topics',
    summary: 'Get a partition',
    answers: { 200: { about: 'The partition with its offsets and replicas.', shape: PartitionShape } },
    problems: ['invalid', 'unknown-topic', 'unknown-partition', 'loading'],
    run: getPartition,
  },
  {
    id: 'headPartition',
    method: 'HEAD',
    path: '/v1/topics/{topic}/partitions/{partition}',
    leader: 'partition-view',
    needs: [['describe', 'topic']],
    tag: 'topics',
    summary: 'Get the offsets of a partition as response headers',
    answers: { 200: { about: 'The partition exists. Its offsets are in the response headers.' } },
    problems: ['invalid', 'unknown-topic', 'unknown-partition', 'loading'],
    run: getPartition,
  },
]

function onTopic(
  path: ControlPath,
  topic: string,
  answer: (route: TopicRoute) => Response | Promise<Response>,
): Response | Promise<Response> {
  const route = path.broker.routeOf(topic)
  return 'kind' in route ? problemAnswer(problemOf(route)) : answer(route)
}

/** Describes a topic. Partitions whose leader is unavailable are listed without offsets. */
async function getTopic(path: ControlPath, { address }: ControlCall): Promise<Response> {
  const topic = path.broker.image.topicNamed(address.topic)
  if (topic === null) return onTopic(path, address.topic, () => jsonAnswer(null))
  return topicAnswer(path, topic)
}

async function createTopic(path: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = body.length === 0 ? {} : readShape(TopicCreate, body)
  if (given instanceof Problem) return problemAnswer(given)
  return change(path, { kind: 'create-topic', name: address.topic, ...defined(given) })
}

async function alterTopic(path: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = readShape(TopicAlter, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { config = {}, replicationFactor } = given
  const factor = replicationFactor === undefined ? null : { replicationFactor }
  // An older controller would ignore `replicationFactor` and still report success.
  if (factor !== null && path.broker.image.featureLevel < REPLICAS_LEVEL) {
    return problemAnswer(Problem.at('/replicationFactor', FACTOR_NEEDS_LEVEL))
  }
  return change(path, { kind: 'alter-topic', name: address.topic, config, ...factor })
}

async function addPartitions(path: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = readShape(PartitionsAdd, body)
  if (given instanceof Problem) return problemAnswer(given)
  return change(path, { kind: 'add-partitions', name: address.topic, count: given.count })
}

async function retirePartition(path: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const partition = address.partition!
  const given = readShape(PartitionRetire, body)
  if (given instanceof Problem) return problemAnswer(given)
  return change(path, { kind: 'retire-partition', name: address.topic, partition, afterMs: given.afterMs })
}

function deleteTopic(path: ControlPath, { address }: ControlCall): Promise<Response> {
  return change(path, { kind: 'delete-topic', name: address.topic })
}

async function trimTopic(path: ControlPath, { address, body }: ControlCall): Promise<Response> {
  const given = readShape(TopicTrim, body)
  if (given instanceof Problem) return problemAnswer(given)
  const { partition, beforeOffset } = given
  const trimmed = await path.broker.trim(address.topic, partition, beforeOffset)
  if ('kind' in trimmed) return problemAnswer(problemOf(trimmed))
  return jsonAnswer({ topic: address.topic, partition, logStartOffset: trimmed.logStartOffset })
}

function getPartition(path: ControlPath, { address }: ControlCall): Response | Promise<Response> {
  const partition = address.partition!
  return onTopic(path, address.topic, (route) => {
    const replica = route.replica(partition)
    const { topic } = route
    const image = topic.partitions.find((known) => known.partition === partition)
    if (replica === null || image === undefined) {
      return problemAnswer(problemOf(path.broker.elsewhere([topic.name], partition) ?? route.missing(partition)))
    }
    const view = partitionView(path.broker.image, topic, image, replica.status)
    return jsonAnswer(view, 200, {
      etag: `"${view.logEndOffset}"`,
      'naru-log-start-offset': String(view.logStartOffset),
      ...(view.highWatermark !== null && { 'naru-high-watermark': String(view.highWatermark) }),
      'naru-log-end-offset': String(view.logEndOffset),
      'naru-leader-epoch': String(view.leaderEpoch),
      'naru-partition-state': view.state,
    })
  })
}
