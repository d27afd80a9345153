// Tests the grants that each request needs, and what a response hides from a caller without them.

import { beforeEach, expect, test } from 'bun:test'
import {
  type Action,
  CLUSTER_ACTIONS,
  type Grant,
  GROUP_ACTIONS,
  TOPIC_ACTIONS,
} from '../../../../src/core/foundation/access/grant.ts'
import { GROUPS_TOPIC } from '../../../../src/core/cluster/metadata/index.ts'
import { encodeEmbedded } from '../../../../src/edge/frontends/kafka/protocol/consumer-protocol.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { uuidOfTopic } from '../../../../src/edge/frontends/kafka/protocol/identifiers.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { encodeBatch } from '../../../support/kafka/batches.ts'
import { addPartitionsRequest, transactionalProduceRequest } from '../../../support/kafka/transactions.ts'
import { fetchRequest, produceRequest } from '../../../support/kafka/wire-client.ts'
import { KafkaRig, override } from './kafka-rig.ts'

const [name, groupId] = ['secret', 'g']
const ACTIONS = { topic: TOPIC_ACTIONS, group: GROUP_ACTIONS, cluster: CLUSTER_ACTIONS }
const SCOPES = { topic: { topics: ['*'] }, group: { groups: ['*'] }, cluster: { cluster: true } } as const
type Scope = keyof typeof SCOPES

const grantsOf = (actions: Partial<Record<Scope, readonly Action[]>>): Grant[] =>
  Object.entries(actions).map(([scope, actions]) => ({ actions, ...SCOPES[scope as Scope] }))
const WITHOUT_TOPICS = grantsOf({ ...ACTIONS, topic: [] })

const session = { transactionalId: 'app', producerId: 1, producerEpoch: 0 }
const commit = (committedOffset: number) => ({
  groupId,
  topics: [{ name, partitions: [{ committedOffset, committedMetadata: 'note' }] }],
})
const resources = [{ resourceType: 2, resourceName: name, configs: [{ name: 'retention.ms', value: '60000' }] }]
const partitionZero = [{ name, partitionIndexes: [0] }]
const protocols = [{ name: 'range', metadata: encodeEmbedded('ConsumerProtocolSubscription', { topics: [name] }) }]
const classicJoin = { groupId, sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 100, protocolType: 'consumer', protocols }
const consumerJoin = { groupId, memberId: 'm', rebalanceTimeoutMs: 5_000, topicPartitions: [] }

let rig: KafkaRig
let topicId: string
beforeEach(() => {
  rig = new KafkaRig().start().create(name).actAs('owner', grantsOf(ACTIONS))
  topicId = uuidOfTopic(rig.broker.image.topicNamed(name)!.id)
  rig.write(name, ['payload'])
  rig.send('OffsetCommit', commit(1))
})

/** Returns a response as text, including its byte fields. */
function show(...request: Parameters<KafkaRig['send']>): string {
  return JSON.stringify(rig.send(...request), (_, value) =>
    value?.type === 'Buffer' || value instanceof Uint8Array ? String(Buffer.from(value)) : value,
  )
}

/** Each request, with the actions that it needs. In each list, any one action is enough. */
const NEEDS: [api: ApiName, needs: Partial<Record<Scope, Action[]>>, body: () => object, version?: number][] = [
  ['Metadata', { topic: ['describe'] }, () => ({ topics: [{ name }] })],
  ['Metadata', { topic: ['describe'] }, () => ({ topics: [{ name: null, topicId }] })],
  ['Produce', { topic: ['write'] }, () => produceRequest(name, encodeBatch(['x']))],
  ['Fetch', { topic: ['read'] }, () => fetchRequest(name, 0), 12],
  ['Fetch', { topic: ['read'] }, () => fetchRequest(name, 0, { partition: 9 }), 12],
  ['Fetch', { topic: ['read'] }, () => fetchRequest('', 0, { topicId, partition: 9 })],
  ['ListOffsets', { topic: ['describe'] }, () => ({ topics: [{ name, partitions: [{ timestamp: -1 }] }] })],
  ['ListOffsets', { topic: ['read'] }, () => ({ topics: [{ name, partitions: [{ timestamp: 0 }] }] })],
  ['OffsetForLeaderEpoch', { topic: ['describe'] }, () => ({ topics: [{ topic: name, partitions: [{}] }] })],
  ['DeleteRecords', { topic: ['alter'] }, () => ({ topics: [{ name, partitions: [{ offset: -1 }] }] })],
  ['DescribeProducers', { topic: ['describe'] }, () => ({ topics: partitionZero })],
  [
    'CreateTopics',
    { topic: ['create'] },
    () => ({ topics: [{ name: 'new', numPartitions: 1, replicationFactor: 1 }] }),
  ],
  ['CreatePartitions', { topic: ['alter'] }, () => ({ topics: [{ name, count: 2 }] })],
  ['DeleteTopics', { topic: ['delete'] }, () => ({ topics: [{ name }] })],
  ['DeleteTopics', { topic: ['delete'] }, () => ({ topics: [{ name: null, topicId }] })],
  ['DescribeConfigs', { topic: ['describe'] }, () => ({ resources })],
  ['DescribeConfigs', { cluster: ['monitor'] }, () => ({ resources: [{ resourceType: 4, resourceName: '' }] })],
  ['AlterConfigs', { topic: ['alter'] }, () => ({ resources })],
  ['IncrementalAlterConfigs', { topic: ['alter'] }, () => ({ resources })],
  [
    'AlterPartitionReassignments',
    { cluster: ['operate'], topic: ['describe'] },
    () => ({ topics: [{ name, partitions: [{ replicas: [1] }] }] }),
  ],
  ['DescribeLogDirs', { cluster: ['monitor'] }, () => ({ topics: null })],
  ['FindCoordinator', { group: ['describe'] }, () => ({ coordinatorKeys: [groupId] })],
  ['JoinGroup', { group: ['consume'] }, () => classicJoin],
  ['SyncGroup', { group: ['consume'] }, () => ({ groupId })],
  ['Heartbeat', { group: ['consume'] }, () => ({ groupId })],
  ['LeaveGroup', { group: ['consume', 'alter'] }, () => ({ groupId })],
  [
    'ConsumerGroupHeartbeat',
    { group: ['consume'], topic: ['read'] },
    () => ({ ...consumerJoin, subscribedTopicNames: [name] }),
  ],
  ['OffsetCommit', { group: ['consume'], topic: ['read'] }, () => ({ ...commit(0), generationIdOrMemberEpoch: 1 })],
  ['OffsetCommit', { group: ['alter', 'consume'], topic: ['describe'] }, () => commit(0)],
  [
    'OffsetFetch',
    { group: ['describe'], topic: ['describe'] },
    () => ({ groups: [{ groupId, topics: partitionZero }] }),
  ],
  ['OffsetDelete', { group: ['alter'], topic: ['describe'] }, () => commit(0)],
  ['DescribeGroups', { group: ['describe'] }, () => ({ groups: [groupId] })],
  ['ConsumerGroupDescribe', { group: ['describe'] }, () => ({ groupIds: [groupId] })],
  ['DeleteGroups', { group: ['delete'] }, () => ({ groupsNames: [groupId] })],
  ['InitProducerId', { topic: ['write'] }, () => ({ transactionalId: null })],
  ['InitProducerId', { topic: ['write'] }, () => ({ transactionalId: 'app' })],
  ['AddPartitionsToTxn', { topic: ['write'] }, () => addPartitionsRequest(session, name, [9])],
  ['AddOffsetsToTxn', { topic: ['write'], group: ['consume'] }, () => ({ ...session, groupId })],
  ['TxnOffsetCommit', { topic: ['read'], group: ['consume'] }, () => ({ ...session, ...commit(-1) })],
  ['EndTxn', { topic: ['write'] }, () => session],
]

test('the table has every request that is neither public nor filtered', () => {
  const others = Object.keys(APIS).filter((api) => !NEEDS.some(([listed]) => listed === api))
  expect(others.filter((api) => !/^(ApiVersions|Sasl|List|Describe(Acls|Cluster|Transactions))/.test(api))).toEqual([])
})

for (const [api, needs, body, version] of NEEDS) {
  test(`${api} needs ${JSON.stringify(needs)}`, () => {
    const describeState = () => [
      [...rig.broker.image.topics()],
      rig.values(name),
      rig.actAs('owner', grantsOf(ACTIONS)).send('OffsetFetch', { groups: [{ groupId, topics: null }] }),
    ]
    const before = describeState()
    for (const [scope, enough] of Object.entries(needs)) {
      // Every action implies `describe`.
      const others = enough.includes('describe') ? [] : ACTIONS[scope as Scope].filter((one) => !enough.includes(one))
      rig.actAs('other', grantsOf({ ...ACTIONS, [scope]: others }))
      expect(rig.errorFrom(api, body(), version)).toEndWith('AUTHORIZATION_FAILED')
      expect(show(api, body(), version)).not.toMatch(/payload|"note"/)
    }
    expect(describeState()).toEqual(before)
    expect(rig.actAs('other', grantsOf(needs)).errorFrom(api, body(), version) ?? '').not.toContain('AUTHORIZATION')
  })
}

function joinClassicGroup() {
  const member = { groupId, ...rig.send('JoinGroup', classicJoin, 3) }
  const assignedPartitions = [{ topic: name, partitions: [0] }]
  const assignment = encodeEmbedded('ConsumerProtocolAssignment', { assignedPartitions })
  rig.send('SyncGroup', { ...member, protocolType: null, assignments: [{ memberId: member.memberId, assignment }] })
  return member
}

function joinWithPattern(): void {
  const request = { ...consumerJoin, subscribedTopicRegex: 's.*' }
  const { memberEpoch } = rig.send('ConsumerGroupHeartbeat', request)
  rig.pass(5_000)
  rig.send('ConsumerGroupHeartbeat', { ...request, memberEpoch })
}

const openTransaction = () => rig.transact(name, ['x'], 'leave open')
const startMove = () => override(rig.broker.image.topicNamed(name)!.partitions[0], { adding: [2] })

test.each<[ApiName, object, (() => unknown) | null]>([
  ['Metadata', { topics: null }, null],
  ['DescribeLogDirs', { topics: null }, null],
  ['OffsetFetch', { groups: [{ groupId, topics: null }] }, null],
  ['ListPartitionReassignments', { topics: null }, startMove],
  ['DescribeGroups', { groups: [groupId] }, joinClassicGroup],
  ['DescribeGroups', { groups: [groupId] }, joinWithPattern],
  ['ConsumerGroupDescribe', { groupIds: [groupId] }, joinWithPattern],
  ['DescribeTransactions', { transactionalIds: ['app'] }, openTransaction],
])('%s omits a topic that the caller may not describe', (api, body, prepare) => {
  prepare?.()
  expect(show(api, body)).toContain(name)
  rig.actAs('other', WITHOUT_TOPICS)
  expect(show(api, body)).not.toContain(name)
})

test('a denial by topic id does not reveal the name', () => {
  rig.actAs('other', WITHOUT_TOPICS)
  expect(show('DeleteTopics', { topics: [{ name: null, topicId }] })).not.toContain(name)
})

test('ListGroups omits a group that the caller may not describe', () => {
  expect(rig.send('ListGroups', {}).groups).toHaveLength(1)
  expect(rig.actAs('other', grantsOf({ ...ACTIONS, group: [] })).send('ListGroups', {}).groups).toEqual([])
})

test('not even an operator sees or reads an internal topic', () => {
  expect(show('Metadata', { topics: null })).not.toContain(GROUPS_TOPIC)
  expect(rig.errorFrom('Fetch', fetchRequest(GROUPS_TOPIC, 0), 12)).toBe('INVALID_TOPIC_EXCEPTION')
})

test('Metadata creates a topic only if the client, the broker and the grants allow it', () => {
  const creates = (action: Action, allowAutoTopicCreation: boolean, autoCreates: boolean): boolean => {
    using _ = override(rig.broker, { autoCreates })
    rig
      .actAs('other', grantsOf({ topic: [action] }))
      .send('Metadata', { topics: [{ name: 'new' }], allowAutoTopicCreation })
    return rig.broker.image.topicNamed('new') !== null
  }
  expect([creates('write', true, true), creates('create', false, true), creates('create', true, false)]).not.toContain(
    true,
  )
  expect(creates('create', true, true)).toBe(true)
})

test.each([joinClassicGroup, joinWithPattern])(
  'a subscription omits a topic that the member may not read (%#)',
  (join) => {
    rig.actAs('other', grantsOf({ group: ['consume'], topic: ['describe'] }))
    join()
    const [{ members }] = rig.broker.groups.localGroups()
    expect(Array.from(members.values(), ({ topics }) => topics)).toEqual([[]])
  },
)

test('another key cannot act for a member, and can remove it only with `alter`', () => {
  const member = joinClassicGroup()
  const leave = { groupId, members: [member] }
  rig.actAs('other', grantsOf({ group: ['consume'], topic: ['read'] }))
  expect([
    rig.errorFrom('Heartbeat', member),
    rig.errorFrom('OffsetCommit', { ...member, ...commit(0), generationIdOrMemberEpoch: member.generationId }),
    rig.errorFrom('LeaveGroup', leave),
  ]).toEqual(Array(3).fill('GROUP_AUTHORIZATION_FAILED'))
  expect(rig.actAs('other', grantsOf({ group: ['alter'] })).errorFrom('LeaveGroup', leave)).toBeNull()
})

test('another key cannot see, join, end or fence a transaction', () => {
  const open = openTransaction()
  rig.actAs('other', grantsOf({ topic: ['write'] }))
  expect(rig.send('ListTransactions', {}).transactionStates).toEqual([])
  expect(rig.errorFrom('DescribeTransactions', { transactionalIds: ['app'] })).toBe('TRANSACTIONAL_ID_NOT_FOUND')
  expect(rig.errorFrom('Produce', transactionalProduceRequest(open, name, ['y'], { sequence: 1 }))).not.toBeNull()
  expect(rig.errorFrom('EndTxn', open)).toBe('INVALID_PRODUCER_ID_MAPPING')
  rig.transact(name, [], 'abort')
  expect(rig.actAs('owner', grantsOf(ACTIONS)).errorFrom('EndTxn', { ...open, committed: true })).toBeNull()
})

test('a key that may no longer write does not see its transactions', () => {
  openTransaction()
  rig.actAs('owner', grantsOf({ topic: ['read'] }))
  expect(rig.send('ListTransactions', {}).transactionStates).toEqual([])
  expect([
    rig.errorFrom('DescribeTransactions', { transactionalIds: ['app'] }),
    rig.errorFrom('FindCoordinator', { keyType: 1, coordinatorKeys: ['app'] }),
  ]).toEqual(Array(2).fill('TRANSACTIONAL_ID_AUTHORIZATION_FAILED'))
})
