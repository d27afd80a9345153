// The steps of the comparison that use groups.

import { encodeEmbedded } from '../../../../src/edge/frontends/kafka/protocol/consumer-protocol.ts'
import { ErrorCode } from '../../../../src/edge/frontends/kafka/protocol/errors.ts'
import { waitUntil } from '../../../support/broker-process.ts'
import type { Request, Response, WireClient } from '../../../support/kafka/wire-client.ts'
import type { Round } from './round.ts'

/** The fields that identify a member in its requests. */
interface Member {
  readonly memberId: string
  readonly generationId: number
  readonly groupInstanceId?: string | null | undefined
}

const NOBODY: Member = { memberId: '', generationId: -1 }

export class GroupSteps {
  readonly round: Round
  readonly groupId: string
  readonly topic: string

  private constructor(round: Round, groupId: string, topic: string) {
    this.round = round
    this.groupId = groupId
    this.topic = topic
  }

  static async open(round: Round, name: string): Promise<GroupSteps> {
    const groupId = `${round.prefix}${name} ü/1`
    // The topic comes first, because Kafka's coordinator learns of it later than its broker.
    const topic = await round.createTopic(name)
    await waitUntil(async () => {
      const found = await round.client.send('FindCoordinator', { key: groupId }, 3)
      return found.errorCode === 0 && (await round.client.send('OffsetFetch', { groupId }, 7)).errorCode === 0
    })
    return new GroupSteps(round, groupId, topic.name)
  }

  async join(step: string, client: WireClient, changes: Request<'JoinGroup'> = {}): Promise<Member> {
    const metadata = encodeEmbedded('ConsumerProtocolSubscription', { topics: [this.topic] })
    const protocols = ['range', client.clientId].map((name) => ({ name, metadata }))
    const timeouts = { sessionTimeoutMs: 120_000, rebalanceTimeoutMs: 120_000 }
    const request = { groupId: this.groupId, ...timeouts, protocolType: 'consumer', protocols, ...changes }
    const { errorCode, memberId, generationId } = await this.round.step('JoinGroup', step, request, { client })
    if (errorCode === ErrorCode.MEMBER_ID_REQUIRED)
      return this.join(`${step}, with its id`, client, { ...changes, memberId })
    return { memberId, generationId, groupInstanceId: changes.groupInstanceId }
  }

  sync(step: string, client: WireClient, member: Member, assigned: readonly Member[] = []): Promise<unknown> {
    const assignments = assigned.map(({ memberId }, partition) => ({
      memberId,
      assignment: encodeEmbedded('ConsumerProtocolAssignment', {
        assignedPartitions: [{ topic: this.topic, partitions: [partition] }],
      }),
    }))
    const request = { groupId: this.groupId, ...member, protocolType: 'consumer', protocolName: 'range', assignments }
    return this.round.step('SyncGroup', step, request, { client })
  }

  commit(step: string, member: Member, ...partitions: object[]): Promise<unknown> {
    const topics = [{ name: this.topic, partitions }]
    return this.round.step('OffsetCommit', step, {
      groupId: this.groupId,
      ...member,
      generationIdOrMemberEpoch: member.generationId,
      topics,
    })
  }

  leave(step: string, member: Member): Promise<unknown> {
    return this.round.step('LeaveGroup', step, { groupId: this.groupId, ...member, members: [member] })
  }

  /** Notes how the coordinator treats a heartbeat and a commit of the member. */
  async probe(step: string, member: Member): Promise<void> {
    await this.round.step('Heartbeat', step, { groupId: this.groupId, ...member })
    await this.commit(step, member, { committedOffset: this.round.random.int(0, 99) })
  }

  /** Notes the group's description and offsets. */
  async inspect(step: string): Promise<void> {
    const { round, groupId } = this
    await round.step('DescribeGroups', step, { groups: [groupId] })
    const select = ({ groups }: Response<'ListGroups'>): unknown => groups.filter((one) => one.groupId === groupId)
    await round.step('ListGroups', step, { statesFilter: round.random.pick([[], ['stable'], ['Empty']]) }, { select })
    const named = [this.topic, 'missing'].map((name) => ({ name, partitionIndexes: [0, 1, 2] }))
    const topics = round.version('OffsetFetch') < 2 ? named : round.random.pick([named, null])
    await round.step('OffsetFetch', step, { groupId, topics, groups: [{ groupId, topics }] })
  }

  async delete(step: string): Promise<void> {
    const topics = [{ name: this.topic, partitions: [{}, { partitionIndex: 2 }] }]
    await this.round.step('OffsetDelete', step, { groupId: this.groupId, topics })
    await this.inspect(`after deleting offsets ${step}`)
    await this.round.step('DeleteGroups', step, { groupsNames: [this.groupId] })
  }

  waitForState(state: string): Promise<unknown> {
    return waitUntil(async () => {
      return (await this.round.client.send('DescribeGroups', { groups: [this.groupId] })).groups[0].groupState === state
    })
  }
}

export async function offsetSteps(round: Round): Promise<void> {
  const group = await GroupSteps.open(round, 'offsets')
  const stranger = { memberId: 'stranger', generationId: 1 }
  await round.step('FindCoordinator', 'of a group', { key: group.groupId, coordinatorKeys: [group.groupId, 'other'] })
  await group.probe('in an unknown group', stranger)
  await group.sync('in an unknown group', round.client, stranger)
  await group.leave('in an unknown group', stranger)
  await group.join('in an unknown group', round.client, stranger)
  await group.delete('in an unknown group')
  const first = { committedOffset: 1_000, committedLeaderEpoch: 4, committedMetadata: 'ü' }
  await group.commit(
    'past the end',
    NOBODY,
    first,
    { partitionIndex: 1, committedMetadata: null },
    { partitionIndex: 2 },
  )
  await group.inspect('without members')
  await group.commit(
    'backwards',
    NOBODY,
    { committedOffset: 3 },
    { partitionIndex: 1, committedMetadata: 'x'.repeat(5_000) },
  )
  await group.probe('of a stranger in an empty group', stranger)
  await group.delete('without members')
  await group.inspect('after the deletion')
  await round.step('DescribeGroups', 'with operations', { groups: [group.groupId], includeAuthorizedOperations: true })
}

export async function memberSteps(round: Round): Promise<void> {
  const group = await GroupSteps.open(round, 'members')
  const [annClient, bobClient] = [round.connect('ann'), round.connect('bob')]
  await group.join('with a short session', annClient, { sessionTimeoutMs: 100 })
  await group.join('without a group id', annClient, { groupId: '' })
  await group.join('without protocols', annClient, { protocols: [] })
  let ann = await group.join('as the first member', annClient)
  await group.probe('before the sync', ann)
  await group.join('repeated before the sync', annClient, ann)
  await group.sync('alone', annClient, ann, [ann])
  await group.probe('in a stable group', ann)
  await group.probe('in a future generation', { ...ann, generationId: 9 })
  await group.probe('of nobody', NOBODY)
  await group.join('of another type', bobClient, { protocolType: 'connect' })
  await group.join('with another protocol', bobClient, { protocols: [{ name: 'other' }] })
  await group.delete('with a member')

  const joining = group.join('as the second member', bobClient)
  await group.waitForState('PreparingRebalance')
  await group.probe('during a rebalance', ann)
  await group.sync('during a rebalance', annClient, ann)
  await group.inspect('during a rebalance')
  const old = ann
  ann = await group.join('again as the leader', annClient, ann)
  let bob = await joining
  await group.inspect('before the sync')
  await Promise.all([
    group.sync('as a follower', bobClient, bob),
    group.sync('as the leader', annClient, ann, [ann, bob]),
  ])
  await group.probe('in an old generation', old)
  await group.sync('in an old generation', annClient, old)
  await group.join('repeated by a follower', bobClient, bob)
  await group.sync('repeated by a follower', bobClient, bob)
  await group.inspect('with two members')

  await group.leave('as the leader', ann)
  await group.leave('twice', ann)
  await group.join('after leaving', annClient, ann)
  bob = await group.join('as the new leader', bobClient, bob)
  await group.sync('without assignments', bobClient, bob)
  await group.leave('as the last member', bob)
  await group.waitForState('Empty')
  await group.delete('after all have left')
}

export async function staticMemberSteps(round: Round): Promise<void> {
  if (round.version('JoinGroup') < 5) return
  const group = await GroupSteps.open(round, 'static')
  const instance = { groupInstanceId: 'pod' }
  const first = await group.join('as a static member', round.client, instance)
  await group.sync('as a static member', round.client, first, [first])
  const second = await group.join('as its replacement', round.client, instance)
  await group.sync('as a replacement', round.client, second)
  await group.probe('of a replaced member', first)
  await group.join('of a replaced member', round.client, first)
  await group.leave('of a replaced member', first)
  await group.probe('of a replacement', second)
  await group.inspect('with a static member')
  await group.leave('by its static id', { ...NOBODY, ...instance })
}
