// The steps of the comparison that describe the cluster and change topics.

import { encodeBatch } from '../../../support/kafka/batches.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { waitUntil } from '../../../support/broker-process.ts'
import { type Request, type Response, produceRequest } from '../../../support/kafka/wire-client.ts'
import { type Round, KAFKA_4_VERSIONS_MIN } from './round.ts'

const TOPIC_RESOURCE = 2
const COMPARED_SETTINGS = ['cleanup.policy', 'retention.ms', 'min.compaction.lag.ms', 'message.timestamp.type']
const timeoutMs = 30_000

export async function clusterSteps(round: Round): Promise<void> {
  const { name, topicId } = await round.createTopic('described')
  const software = { clientSoftwareName: 'test', clientSoftwareVersion: '1' }
  const listsServed = ({ apiKeys }: Response<'ApiVersions'>): boolean =>
    Object.entries(APIS).every(([api, { key, versionMin, versionMax }]) =>
      apiKeys.some(
        (one) =>
          one.apiKey === key &&
          one.minVersion <= (KAFKA_4_VERSIONS_MIN[api as ApiName] ?? versionMin) &&
          one.maxVersion >= versionMax,
      ),
    )
  await round.step('ApiVersions', 'of the served requests', software, { select: listsServed })
  await round.step('ApiVersions', 'of all requests', software, { select: ({ apiKeys }) => apiKeys.length })
  await round.step('SaslHandshake', 'on an open port', { mechanism: 'PLAIN' }, { client: round.connect('sasl') })
  await round.step('SaslAuthenticate', 'without a handshake', {}, { client: round.connect('sasl') })
  const named = [name, name, 'missing', 'not valid'].map((name) => ({ name }))
  await round.step('Metadata', 'by name', { topics: named, includeTopicAuthorizedOperations: true })
  const select = ({ topics }: Response<'Metadata'>): unknown => topics.filter((one) => one.name === name)
  await round.step('Metadata', 'of all topics', { topics: null }, { select })
  await round.step('Metadata', 'of an empty list', { topics: [] }, { select })
  if (round.version('Metadata') >= 12)
    await round.step('Metadata', 'by id', {
      topics: [topicId, '12'.repeat(16)].map((topicId) => ({ name: null, topicId })),
    })
  for (const endpointType of [1, 2, 3]) await round.step('DescribeCluster', `of type ${endpointType}`, { endpointType })
  await round.step('DescribeCluster', 'with operations', { includeClusterAuthorizedOperations: true })
  await round.step('DescribeAcls', 'of all', {
    resourceTypeFilter: 1,
    patternTypeFilter: 1,
    operation: 1,
    permissionType: 1,
  })
  await round.step('DescribeLogDirs', 'of a partition', { topics: [{ topic: name, partitions: [1, 2] }] })
  for (const replicas of [[1], [1, 1], [9], [], null]) {
    const partitions = [0, 2].map((partitionIndex) => ({ partitionIndex, replicas }))
    await round.step('AlterPartitionReassignments', `to ${JSON.stringify(replicas)}`, {
      topics: [{ name, partitions }],
    })
  }
  const compacted = await round.createTopic('faults', { 'cleanup.policy': 'compact' })
  await round.step(
    'Produce',
    'without a key twice',
    produceRequest(compacted.name, encodeBatch(['a', { key: 'k' }, 'b'])),
  )
  await round.step('ListPartitionReassignments', 'of all', {})
}

export async function topicSteps(round: Round): Promise<void> {
  const { name, topicId } = await round.createTopic('changed')
  const select = ({ topics }: Response<'CreateTopics'>): unknown =>
    topics.map((topic) => ({ ...topic, configs: topic.configs?.filter((one) => COMPARED_SETTINGS.includes(one.name)) }))
  const valid = { name: `${round.prefix}new`, numPartitions: 1, replicationFactor: 1 }
  const setting = (name: string, value: string | null): object => ({ configs: [{ name, value }] })
  for (const [step, changes] of Object.entries({
    'that is valid': setting('cleanup.policy', 'compact,delete'),
    'that exists': { name },
    'with defaults': { numPartitions: -1, replicationFactor: -1 },
    'with an invalid name': { name: 'not valid' },
    'with an internal name': { name: '__naru' },
    'with two underscores': { name: '__mine' },
    'without partitions': { numPartitions: 0 },
    'without replicas': { replicationFactor: 0 },
    'with more replicas than brokers': { replicationFactor: 3 },
    'with placed replicas': { numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [1] }] },
    'with an unknown broker': { numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [9] }] },
    'with placed replicas and counts': { assignments: [{ brokerIds: [1] }] },
    'with an unknown setting': setting('colour', 'red'),
    'with an invalid setting': setting('retention.ms', 'long'),
    'with a null setting': setting('retention.ms', null),
    'with an ignored setting': setting('min.cleanable.dirty.ratio', '0.01'),
    'with an invalid ignored setting': setting('preallocate', 'maybe'),
    'with a clamped setting': setting('retention.ms', '5'),
    'with append times': setting('message.timestamp.type', 'LogAppendTime'),
  })) {
    await round.step('CreateTopics', step, { topics: [{ ...valid, ...changes }], validateOnly: true }, { select })
  }
  await round.step('CreateTopics', 'twice', { topics: [valid, valid] }, { select })
  await round.step('CreateTopics', 'after validations', { topics: [valid] }, { select })

  for (const [i, count] of [5, 3, 3, 1].entries()) {
    const topics = [name, 'missing'].map((name) => ({ name, count, assignments: null }))
    await round.step('CreatePartitions', `number ${i}`, { topics, timeoutMs, validateOnly: i === 0 })
  }
  const topics = [{ topicId }, { name: 'missing' }, { topicId: '12'.repeat(16) }]
  await round.step('DeleteTopics', 'of several', { topicNames: [name, 'missing'], topics, timeoutMs })
}

export async function settingSteps(round: Round): Promise<void> {
  const topic = { resourceType: TOPIC_RESOURCE, resourceName: (await round.createTopic('settings')).name }
  const missing = { ...topic, resourceName: 'missing' }
  const query = { resources: [{ ...topic, configurationKeys: COMPARED_SETTINGS }] }
  const describeOnceSet = async (value: string): Promise<void> => {
    await waitUntil(async () =>
      (await round.client.send('DescribeConfigs', query)).results[0].configs.some((one) => one.value === value),
    )
    await round.step('DescribeConfigs', `after setting ${value}`, query)
  }
  await round.step('DescribeConfigs', 'of an unknown topic', { resources: [missing] })
  await round.step(
    'DescribeConfigs',
    'of all settings',
    { resources: [topic] },
    { select: ({ results }) => results[0].configs.length },
  )
  const broker = { resourceType: 4, resourceName: '1', configurationKeys: ['auto.create.topics.enable'] }
  await round.step('DescribeConfigs', 'of a broker', { resources: [broker] })
  const configs = [
    { name: 'min.compaction.lag.ms', value: '7000' },
    { name: 'cleanup.policy', value: 'compact' },
  ]
  await round.step('AlterConfigs', 'of an unknown topic', { resources: [{ ...missing, configs }] })
  await round.step('AlterConfigs', 'of a topic', { resources: [{ ...topic, configs }] })
  await describeOnceSet('7000')
  type Changes = NonNullable<Request<'IncrementalAlterConfigs'>['resources']>[number]['configs']
  const alter = (step: string, configs: Changes, validateOnly = false): Promise<unknown> =>
    round.step('IncrementalAlterConfigs', step, { resources: [{ ...topic, configs }], validateOnly })
  await alter('of an unknown setting', [{ name: 'colour', value: 'red' }])
  await alter('to an invalid value', [{ name: 'cleanup.policy', value: 'never' }])
  await alter('to null', [{ name: 'retention.ms', value: null }])
  await alter('of a setting twice', [...configs, ...configs])
  await alter('that appends to a number', [{ name: 'retention.ms', configOperation: 2, value: '1' }])
  await alter('that only validates', [{ name: 'retention.ms', value: '9000' }], true)
  await alter('that appends and resets', [
    { name: 'cleanup.policy', configOperation: 2, value: 'delete' },
    { name: 'min.compaction.lag.ms', configOperation: 1, value: null },
  ])
  await describeOnceSet('compact,delete')
}
