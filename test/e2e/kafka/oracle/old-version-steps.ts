// The steps of the comparison with the request versions that Kafka 3.9 has and Kafka 4 has removed.

import { encodeBatch } from '../../../support/kafka/batches.ts'
import { GroupSteps } from './group-steps.ts'
import { KAFKA_4_VERSIONS_MIN, type Round } from './round.ts'

export async function oldVersionSteps(round: Round, version: number): Promise<void> {
  round.versions = Object.fromEntries(
    Object.entries(KAFKA_4_VERSIONS_MIN).map(([api, min]) => [api, Math.min(version, min)]),
  )
  const { groupId, topic: name } = await GroupSteps.open(round, 'old')
  await round.client.produce(name, encodeBatch(['a', 'b']))
  const step = 'of an old client'
  for (const timestamp of [-1, -2])
    await round.step('ListOffsets', `${step} at ${timestamp}`, {
      replicaId: -1,
      topics: [{ name, partitions: [{ timestamp }, { partitionIndex: 2, timestamp }] }],
    })
  await round.step('OffsetCommit', `${step} in version ${version}`, {
    groupId,
    topics: [{ name, partitions: [{ committedOffset: 1, committedMetadata: 'note' }] }],
  })
  await round.step('OffsetFetch', `${step} in version ${version}`, {
    groupId,
    topics: [{ name, partitionIndexes: [0, 1] }],
  })
  const [{ leaderEpoch }] = (await round.client.send('Metadata', { topics: [{ name }] })).topics[0].partitions
  await round.step('OffsetForLeaderEpoch', step, { topics: [{ topic: name, partitions: [{ leaderEpoch }] }] })
  await round.step('DescribeAcls', step, { resourceTypeFilter: 1, operation: 1, permissionType: 1 })
  await round.step('DescribeLogDirs', step, { topics: [{ topic: name, partitions: [1] }] })
  const configurationKeys = ['retention.ms', 'cleanup.policy']
  await round.step('DescribeConfigs', step, { resources: [{ resourceType: 2, resourceName: name, configurationKeys }] })
  const topics = [name, `${name}.new`].map((name) => ({ name, numPartitions: 1, replicationFactor: 1 }))
  await round.step('CreateTopics', step, { topics, timeoutMs: 30_000 })
  await round.step('DeleteTopics', step, { topicNames: [name, 'missing'], timeoutMs: 30_000 })
}
