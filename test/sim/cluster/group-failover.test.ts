// Tests that a group's assignments depend on its members and topics, but not on which brokers lead the partitions.

import { expect, spyOn, test } from 'bun:test'
import { readAllFromPoll } from '../../core/services/groups/group-rig.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const TOPICS = ['a', 'b']
const PARTITIONS = 6
/** With this many groups, every broker coordinates some. */
const GROUPS = Array.from({ length: 12 }, (_, i) => `g${i}`)

const FAULTS = {
  crashes: (broker) => broker.end(null),
  'shuts down': (broker) => broker.close(() => {}),
}

function startCluster() {
  const cluster = startHealthyCluster()
  const { broker } = cluster.brokers[0].life
  cluster.finish(broker.groups.ensureTopic())
  for (const name of TOPICS)
    cluster.finish(broker.submit({ kind: 'create-topic', name, partitions: PARTITIONS, replicationFactor: 3 }))
  cluster.pass(2_000)
  return cluster
}

const coordinatorOf = (cluster, group) =>
  cluster.ready().find(({ life }) => life.broker.groups.remoteCoordinator(group) === null).life

function join(cluster, group, fields) {
  const request = { group, member: 'm', topics: TOPICS, sessionMs: 300_000, ...fields }
  return cluster.finish(coordinatorOf(cluster, group).broker.groups.join(request))
}

function describeGroup(cluster, name) {
  const { group } = cluster.finish(coordinatorOf(cluster, name).broker.groups.read(name))
  const { generation, assignment, revoke } = group.members.get('m')
  return { epoch: group.epoch, generation, assignment, revoke }
}

test.each(Object.keys(FAULTS).flatMap((fault) => [1, 2, 3].map((nodeId) => [nodeId, fault])))(
  'no group rebalances if broker %d %s and returns',
  (nodeId, fault) => {
    const cluster = startCluster()
    for (const [i, group] of GROUPS.entries()) join(cluster, group, { assignor: i % 2 === 0 ? 'sticky' : 'range' })
    const describeAll = () => GROUPS.map((group) => describeGroup(cluster, group))
    const before = describeAll()
    FAULTS[fault](cluster.brokerOf(nodeId))
    cluster.pass(15_000)
    expect(describeAll()).toEqual(before)
    cluster.brokerOf(nodeId).start()
    cluster.pass(60_000)
    expect(describeAll()).toEqual(before)
  },
)

test.each([100, 20_000])('a poll reads the partitions that its coordinator begins to serve %d ms later', (delayMs) => {
  const cluster = startCluster()
  const { broker, parts } = coordinatorOf(cluster, 'g')
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const session = cluster.finish(Promise.resolve(broker.openProduce(buildProduceRequest('a', { partition }))))
    addRecordsToSession(session, ['v'])
    cluster.finish(session.finish())
  }
  const route = parts.replicas.route.bind(parts.replicas)
  const closed = spyOn(parts.replicas, 'route').mockImplementation((id) =>
    id === broker.image.topicNamed('a').id ? null : route(id),
  )
  expect(join(cluster, 'g', { topics: ['a'] }).member.assignment[0].partitions).toHaveLength(PARTITIONS)
  const polling = broker.groups.poll({ group: 'g', member: 'm', generation: null, commit: [], waitMs: 30_000 })
  cluster.pass(delayMs)
  closed.mockRestore()
  cluster.pass(2_000)
  const { read } = cluster.finish(polling.then(readAllFromPoll))
  expect(Object.values(read)).toEqual(Array.from({ length: PARTITIONS }, () => ['v']))
})
