// The steps of the comparison that use the consumer protocol (KIP-848). Which member gets which partition is arbitrary.

import { waitUntil } from '../../../support/broker-process.ts'
import type { Request } from '../../../support/kafka/wire-client.ts'
import { GroupSteps } from './group-steps.ts'
import type { Round } from './round.ts'

type Heartbeat = Request<'ConsumerGroupHeartbeat'>

const countPartitions = (response: object): unknown =>
  JSON.parse(JSON.stringify(response, (name, value: unknown[]) => (name === 'partitions' ? value.length : value)))

class ConsumerSteps {
  readonly memberId: string
  generationId = 0
  assigned: NonNullable<Heartbeat['topicPartitions']> = []
  readonly #group: GroupSteps

  constructor(group: GroupSteps, memberId: string) {
    this.#group = group
    this.memberId = memberId
  }

  async beat(step: string, changes: Heartbeat = {}): Promise<void> {
    const { round, groupId } = this.#group
    const request = { groupId, memberId: this.memberId, memberEpoch: this.generationId, ...changes }
    const { errorCode, memberEpoch, assignment } = await round.step('ConsumerGroupHeartbeat', step, request, {
      select: countPartitions,
    })
    if (errorCode === 0 && memberEpoch > 0) this.generationId = memberEpoch
    this.assigned = assignment?.topicPartitions ?? this.assigned
  }

  join(step: string, changes: Heartbeat = {}): Promise<void> {
    const subscribedTopicNames = [this.#group.topic]
    return this.beat(step, {
      memberEpoch: 0,
      rebalanceTimeoutMs: 120_000,
      subscribedTopicNames,
      topicPartitions: [],
      ...changes,
    })
  }

  /** Notes how the coordinator treats a commit and a fetch of offsets. Such members use only the newest versions. */
  async probe(step: string, memberEpoch = this.generationId): Promise<void> {
    const { round, groupId } = this.#group
    const { memberId } = this
    const partitionIndex = this.assigned[0]?.partitions?.[0]
    const topics = [{ name: this.#group.topic, partitions: [{ partitionIndex }] }]
    if (round.version('OffsetCommit') >= 9)
      await round.step(
        'OffsetCommit',
        step,
        { groupId, memberId, generationIdOrMemberEpoch: memberEpoch, topics },
        { select: (response) => response.topics[0].partitions[0].errorCode },
      )
    await round.step('OffsetFetch', step, { groupId, groups: [{ groupId, memberId, memberEpoch }] })
  }
}

async function describe({ round, groupId }: GroupSteps, step: string): Promise<void> {
  await round.step('ConsumerGroupDescribe', step, { groupIds: [groupId] }, { select: countPartitions })
  await round.step('ListGroups', step, {}, { select: ({ groups }) => groups.filter((one) => one.groupId === groupId) })
}

export async function consumerSteps(round: Round): Promise<void> {
  const group = await GroupSteps.open(round, 'consumers')
  const [ann, bob] = ['ann+/', 'bob'].map((id) => new ConsumerSteps(group, id))
  await describe(group, 'before the first consumer')
  await ann.beat('in an unknown group', { memberEpoch: 3 })
  for (const changes of [
    { groupId: '' },
    { rebalanceTimeoutMs: -1 },
    { topicPartitions: null },
    { subscribedTopicNames: null },
    { serverAssignor: 'other' },
    { memberEpoch: -2 },
  ])
    await ann.join(`with an invalid ${Object.keys(changes)[0]}`, changes)
  await ann.join('as the first consumer')
  await ann.beat('that confirms its partitions', { topicPartitions: ann.assigned })
  await ann.beat('in a future epoch', { memberEpoch: 99 })
  await ann.probe('of a consumer')
  await ann.probe('of a consumer in a future epoch', 99)
  await bob.beat('of an unknown consumer', { memberEpoch: 1 })
  await bob.probe('of an unknown consumer', 1)
  await describe(group, 'with one consumer')

  const old = { memberEpoch: ann.generationId, topicPartitions: ann.assigned }
  await bob.join('as the second consumer')
  await ann.beat('that must release a partition')
  await bob.beat('that waits for a partition')
  await describe(group, 'during a revocation')
  await ann.beat('that releases a partition', { topicPartitions: ann.assigned })
  await ann.beat('in an old epoch with a lost partition', old)
  await ann.join('after a lost response', { ...old, topicPartitions: ann.assigned })
  await ann.probe('of a consumer in an old epoch', old.memberEpoch)
  await bob.beat('that gets a partition')
  await bob.probe('of a consumer before it had the partition', old.memberEpoch)
  await describe(group, 'with two consumers')
  await round.step('DeleteGroups', 'with consumers', { groupsNames: [group.groupId] })

  await ann.beat('that leaves', { memberEpoch: -1 })
  await ann.beat('after leaving')
  await bob.beat('that takes over')
  await bob.beat('that unsubscribes', { subscribedTopicNames: [] })
  await bob.beat('that releases all', { topicPartitions: [] })
  if (round.version('ConsumerGroupHeartbeat') >= 1) {
    await bob.beat('with an invalid pattern', { subscribedTopicRegex: '(' })
    // Kafka resolves a pattern in the background.
    await waitUntil(async () => {
      await bob.beat('with a pattern', { subscribedTopicRegex: `${round.prefix}cons[[:alpha:]]+` })
      return bob.assigned.length > 0
    })
    await describe(group, 'with a pattern')
  }
  await bob.beat('that leaves last', { memberEpoch: -1 })
  await describe(group, 'after the last consumer')
}

export async function staticConsumerSteps(round: Round): Promise<void> {
  const group = await GroupSteps.open(round, 'instances')
  const [first, second] = ['first', 'second'].map((id) => new ConsumerSteps(group, id))
  const instanceId = 'pod 1'
  await first.join('as a static consumer', { instanceId, serverAssignor: 'range' })
  await second.join('with a static id that is in use', { instanceId })
  await first.beat('that pauses', { instanceId, memberEpoch: -2 })
  await second.join('as a replacement', { instanceId, serverAssignor: 'range' })
  await first.beat('of a replaced consumer', { instanceId })
  await describe(group, 'with a static consumer')
  await second.beat('that leaves for good', { instanceId, memberEpoch: -1 })
  await first.join('with a free static id', { instanceId })
  await group.leave('of a consumer by its static id', { memberId: '', generationId: -1, groupInstanceId: instanceId })
}
