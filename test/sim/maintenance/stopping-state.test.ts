// A stopping broker gets no leadership or new replica while another broker can take it, and answers every request.

import { expect, spyOn, test } from 'bun:test'
import { clusterSnapshotRecords } from '../../../src/core/cluster/metadata/snapshot.ts'
import { ServedCluster } from './served-cluster.ts'

const STOPPING = 2

function start(): ServedCluster {
  const cluster = new ServedCluster(1, { brokers: 3 })
  cluster.sim.finish(cluster.call('PUT', 'topics/t', { partitions: 6 }))
  cluster.sim.finish(cluster.call('PUT', 'topics/single', { partitions: 3, replicationFactor: 1 }))
  cluster.sim.pass(500)
  return cluster
}

function announce(cluster: ServedCluster, nodeId = STOPPING): void {
  cluster.frontOf(nodeId).broker.announceStop()
  cluster.sim.pass(100)
}

/** Lists the leaderships of the stopping broker, and its replicas that another broker could have. */
function listRoles({ sim }: ServedCluster): string[] {
  return [...sim.image!.topics()].flatMap(({ name, partitions }) =>
    partitions.flatMap(({ partition, leader, replicas }) => [
      ...(leader === STOPPING ? [`leads ${name}/${partition}`] : []),
      ...(replicas.includes(STOPPING) && replicas.length < 3 ? [`stores ${name}/${partition}`] : []),
    ]),
  )
}

const operate = (cluster: ServedCluster, command: object) => cluster.frontOf(3).broker.member.operate(command as never)
const create = (replicationFactor: number) => (cluster: ServedCluster) =>
  cluster.call('PUT', 'topics/new', { partitions: 6, replicationFactor })

const ASSIGNMENTS: Record<string, (cluster: ServedCluster) => Promise<unknown>> = {
  'a topic with one replica': create(1),
  'a topic with two replicas': create(2),
  'a topic with three replicas': create(3),
  'an internal topic': (cluster) => cluster.call('PUT', 'topics/t/queues/q', {}),
  'added partitions': (cluster) => cluster.call('POST', 'topics/single/partitions', { count: 9 }),
  'a balance of leaders': (cluster) => operate(cluster, { kind: 'balance-leaders', isDryRun: false }),
  'a balance of replicas': (cluster) =>
    create(1)(cluster).then(() => operate(cluster, { kind: 'balance-replicas', isDryRun: false })),
  'a drain': (cluster) => operate(cluster, { kind: 'drain-broker', nodeId: 1, drains: 'leaders' }),
  'another stop': (cluster) => cluster.stop(1),
  'a failover': async (cluster) => cluster.crash(1),
  async 'a failover to a drained broker'(cluster) {
    await operate(cluster, { kind: 'drain-broker', nodeId: 3, drains: 'leaders' })
    cluster.crash(1)
  },
}

test.each(Object.entries(ASSIGNMENTS))('a stopping broker gets no role from %s', (_, assign) => {
  const cluster = start()
  const { sim } = cluster
  announce(cluster)
  sim.finish(cluster.frontOf(STOPPING).broker.member.operate({ kind: 'leave-leads', nodeId: STOPPING }))
  const before = listRoles(cluster)
  sim.finish(assign(cluster))
  sim.pass(12_000)
  expect(listRoles(cluster)).toEqual(before)
  expect(sim.image!.topicNamed('t')!.partitions.map(({ leader }) => leader)).not.toContain(null)
})

test('an operator can still name a stopping broker, which passes the leadership on', () => {
  const cluster = start()
  const { sim } = cluster
  announce(cluster)
  sim.finish(cluster.frontOf(STOPPING).broker.transferLeaderships())
  const { partition } = sim.image!.topicNamed('single')!.partitions.find(({ leader }) => leader === 1)!
  const before = listRoles(cluster)
  for (const command of [
    { kind: 'move-leader', name: 't', partition: 0, nodeId: STOPPING },
    { kind: 'reassign-partition', name: 'single', partition, replicas: [1, STOPPING] },
  ])
    expect(sim.finish(operate(cluster, command))).not.toHaveProperty('why')
  sim.pass(2_000)
  expect(listRoles(cluster).filter((role) => !before.includes(role))).toEqual([`stores single/${partition}`])
})

test('the only staying broker leads a new topic, which still gets three replicas', () => {
  const cluster = start()
  for (const nodeId of [1, 2]) announce(cluster, nodeId)
  cluster.sim.finish(create(3)(cluster))
  const { partitions } = cluster.sim.image!.topicNamed('new')!
  expect(partitions.map(({ leader, isr }) => [leader, isr.length])).toEqual(Array(6).fill([3, 3]))
})

test('the state survives a snapshot, and ends with the process', () => {
  const cluster = start()
  const { sim } = cluster
  announce(cluster)
  expect([...clusterSnapshotRecords(sim.image!)]).toContainEqual({ kind: 'broker-stopping', nodeId: STOPPING })
  sim.finish(create(3)(cluster))
  cluster.crash(STOPPING)
  sim.finish(cluster.start(STOPPING))
  sim.until('the broker leads its share', 30_000, () => listRoles(cluster).some((one) => one.startsWith('leads new')))
  expect(cluster.frontOf(1).broker.member.stops.hasAnnounced(STOPPING)).toBe(false)
})

test('an announcement needs no quorum, and is repeated on a new link', () => {
  const cluster = new ServedCluster(1, { brokers: 4 })
  const { sim } = cluster
  const { stops, voters } = cluster.frontOf(1).broker.member
  for (const nodeId of voters.filter((id) => id !== 1)) cluster.crash(nodeId)
  const other = [2, 3, 4].find((id) => !voters.includes(id))!
  announce(cluster, other)
  expect(stops.hasAnnounced(other)).toBe(true)
  sim.links.break(1, other)
  sim.until('the link closes', 5_000, () => !stops.hasAnnounced(other))
  sim.until('the announcement is repeated', 5_000, () => stops.hasAnnounced(other))
})

test('a new controller does not take the closed port of a draining broker for its death', () => {
  const cluster = start()
  const { sim } = cluster
  announce(cluster)
  sim.brokerOf(3)!.life!.peers.refusesConnections = async (nodeId) => nodeId === STOPPING
  sim.finish(cluster.stop(1))
  sim.pass(1_000)
  expect(cluster.frontOf(3).broker.member.controller).toBe(3)
  expect(cluster.log).not.toContain('broker-dead')
})

test('a write does not wait for a broker that stops while it is rejoining the in-sync replicas', () => {
  const cluster = start()
  const { sim } = cluster
  const { partition } = sim.image!.topicNamed('t')!.partitions.find(({ leader }) => leader === 1)!
  sim.finish(cluster.stop(STOPPING))
  const { forwarding } = cluster.frontOf(1).broker.member
  const submit = forwarding.submit.bind(forwarding)
  const delay = Promise.withResolvers<void>()
  forwarding.submit = (command) =>
    command.kind === 'alter-partition' ? delay.promise.then(() => submit(command)) : submit(command)
  sim.finish(cluster.start(STOPPING))
  sim.pass(2_000)
  sim.finish(cluster.stop(STOPPING))
  let isStored = false
  void cluster.call('POST', `topics/t/partitions/${partition}/records`, [{ value: 1 }]).then(() => (isStored = true))
  sim.pass(200)
  expect(isStored).toBe(false)
  delay.resolve()
  sim.pass(2_000)
  expect(isStored).toBe(true)
})

test('the requests that outlast a drain get their true outcomes, with CORS headers', () => {
  const cluster = start()
  const { sim } = cluster
  const front = cluster.frontOf(1)
  const { partition } = sim.image!.topicNamed('single')!.partitions.find(({ leader }) => leader === 3)!
  cluster.crash(3)
  sim.pass(500)
  for (const method of ['openFetch', 'newProducer']) spyOn(front.broker, method).mockReturnValue(new Promise(() => {}))
  const headers = { 'content-type': 'application/json', host: 'localhost', origin: 'http://localhost' }
  const send = async (method: string, path: string, body?: BodyInit) => {
    const response = await front.fetch(path, { method, headers, body })
    const { code, outcome } = await response.json()
    return `${code} ${outcome} ${response.headers.has('access-control-allow-origin')}`
  }
  const results = Promise.all([
    send('POST', `topics/single/partitions/${partition}/records`, '[{"value":1}]'),
    send('POST', 'topics/t/records', new ReadableStream()),
    send('GET', 'topics/t/records'),
    send('POST', 'producers', '{}'),
  ])
  sim.finish(cluster.stop(1, 1_000))
  expect(sim.finish(results)).toEqual([
    'no-leader none true',
    'shutting-down none true',
    'shutting-down none true',
    'outcome-unknown unknown true',
  ])
})
