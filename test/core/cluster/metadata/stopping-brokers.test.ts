// The controller gives a stopping broker a leadership or a new replica only if no other broker can take it.

import { expect, test } from 'bun:test'
import { replicasChangedRecord } from '../../../../src/core/cluster/metadata/placement/alter-partition.ts'
import { describeCandidates, electLeader } from '../../../../src/core/cluster/metadata/placement/in-sync.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const start = (brokerCount = 3) => new ClusterMachineRig({}, Array(brokerCount).fill(null))
const stop = (rig, nodeId, brokerEpoch = rig.image.broker(nodeId).brokerEpoch) =>
  rig.submit({ kind: 'mark-stopping', nodeId, brokerEpoch })
const create = (rig, replicationFactor) =>
  rig.submit({ kind: 'create-topic', name: 't', partitions: 6, replicationFactor })
/** Lists the brokers that `pick` returns for any partition. */
const brokersOf = (rig, pick) =>
  [...new Set(rig.image.topicNamed('t').partitions.flatMap(pick))].sort((a, b) => a - b).join(' ')
const leadersOf = (rig) => brokersOf(rig, ({ leader }) => leader)
const hostsOf = (rig) => brokersOf(rig, ({ replicas }) => replicas)

test('a stop is stored once, and only for the current process', () => {
  const rig = start()
  for (let i = 0; i < 2; i++) stop(rig, 2)
  for (const nodeId of [3, 9]) stop(rig, nodeId, 999)
  expect([rig.writes, rig.image.broker(2).isStopping]).toEqual([1, true])
})

test.each([
  [1, [2], '1 3', '1 3', '1 3'],
  [3, [2], '1 3', '1 2 3', '1 2 3'],
  [3, [1, 2], '3', '3', '1 2 3'],
  [1, [1, 2, 3], '1 2 3', '1 2 3', '1 2 3'],
])(
  'a topic with %d replicas that is created while %j stop is led by %s',
  (factor, stopping, leaders, preferred, hosts) => {
    const rig = start()
    for (const nodeId of stopping) stop(rig, nodeId)
    create(rig, factor)
    expect([leadersOf(rig), brokersOf(rig, ({ replicas }) => replicas[0]), hostsOf(rig)]).toEqual([
      leaders,
      preferred,
      hosts,
    ])
  },
)

test.each([
  ['growth', 3, [{ kind: 'grow-replicas' }]],
  ['a balance', 1, [{ kind: 'balance-replicas', isDryRun: false }]],
  [
    'a drain',
    1,
    [
      { kind: 'drain-broker', nodeId: 1, drains: 'replicas' },
      { kind: 'drain-step', nodeId: 1 },
    ],
  ],
])('%s adds replicas only to the broker that stays', (_, factor, commands) => {
  const rig = start(1)
  create(rig, factor)
  for (const nodeId of [2, 3]) rig.join(nodeId)
  stop(rig, 2)
  for (const command of commands) rig.submit(command)
  expect(hostsOf(rig)).toBe('1 3')
})

test('a drain whose only candidate is stopping is accepted, and waits for a broker that stays', () => {
  const rig = start(1)
  create(rig, 1)
  rig.join(2)
  stop(rig, 2)
  rig.submit({ kind: 'drain-broker', nodeId: 1, drains: 'replicas' })
  rig.submit({ kind: 'drain-step', nodeId: 1 })
  expect([rig.image.broker(1).drains, hostsOf(rig)]).toEqual(['replicas', '1'])
  rig.join(3)
  rig.submit({ kind: 'drain-step', nodeId: 1 })
  expect(hostsOf(rig)).toBe('1 3')
})

test('a resigning broker prefers a drained successor to a stopping one', () => {
  const rig = start()
  create(rig, 3)
  rig.submit({ kind: 'drain-broker', nodeId: 3, drains: 'leaders' })
  for (const nodeId of [1, 2]) stop(rig, nodeId)
  for (const nodeId of [1, 2]) rig.submit({ kind: 'leave-leads', nodeId })
  expect(leadersOf(rig)).toBe('3')
})

test('a drained broker gets nothing from a resignation or a balance while another can take it', () => {
  const rig = start()
  create(rig, 3)
  rig.join(4)
  for (const nodeId of [2, 4]) rig.submit({ kind: 'drain-broker', nodeId, drains: 'leaders' })
  rig.submit({ kind: 'leave-leads', nodeId: 1 })
  rig.submit({ kind: 'balance-replicas', isDryRun: false })
  expect([leadersOf(rig), hostsOf(rig)]).toEqual(['3', '1 2 3'])
})

test('the drain of a leader without in-sync followers chooses an eligible replica that stays', () => {
  const rig = start()
  create(rig, 3)
  const { id, partitions } = rig.image.topicNamed('t')
  const led = partitions.find(({ leader }) => leader === 1)
  rig.put(replicasChangedRecord(id, { ...led, isr: [1], elr: [2, 3], partitionEpoch: rig.image.nextEpoch }))
  stop(rig, 2)
  rig.submit({ kind: 'drain-broker', nodeId: 1, drains: 'leaders' })
  expect(rig.image.topicNamed('t').partitions[led.partition].leader).toBe(3)
})

const BROKERS = { 1: { isFenced: true }, 2: { isStopping: true }, 3: { drains: 'leaders' }, 4: {} }
test.each([
  [[2, 3, 4], [], 4],
  [[2, 3], [], 3],
  [[2], [4], 2],
  [[], [1, 2, 4], 4],
  [[], [1, 2], 2],
  [[1], [4], null],
])('an election with the in-sync replicas %j and the eligible ones %j chooses %p', (isr, elr, leader) => {
  const candidates = describeCandidates((nodeId) => ({ isFenced: false, ...BROKERS[nodeId] }))
  const partition = { leader: null, replicas: [1, 2, 3, 4], isr, elr, adding: [], removing: [] }
  expect(electLeader(partition, { epoch: 9, minInSync: 2, ...candidates }).leader).toBe(leader)
})
