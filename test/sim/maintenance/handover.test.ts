// Directed tests of planned moves and stops, including the faults that can interrupt them.

import { expect, spyOn, test } from 'bun:test'
import openapi from '../../../openapi/openapi.json'
import { Timers } from '../../../src/core/foundation/timers/index.ts'
import { TransactionMarkerWriter } from '../../../src/core/services/transactions/marker-writer.ts'
import { SimSocket } from './applications.ts'
import { type Json, ServedCluster } from './served-cluster.ts'

const JOB = [{ value: 'job' }]

/** A cluster with the topic `t` of one partition, and its queue `q`, which allows one attempt. */
function start(): ServedCluster {
  const cluster = new ServedCluster(1)
  cluster.sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  cluster.sim.finish(cluster.call('PUT', 'topics/t/queues/q', { attemptsMax: 1 }))
  cluster.sim.pass(500)
  return cluster
}

const leaderOf = ({ sim }: ServedCluster): number => sim.image!.topicNamed('t')!.partitions[0].leader!

function moveLeader(cluster: ServedCluster, nodeId: number, via = 1, name = 't', partition = 0): Promise<unknown> {
  return cluster.frontOf(via).broker.member.operate({ kind: 'move-leader', name, partition, nodeId } as never)
}

function moveAll(cluster: ServedCluster, name: string, nodeId: number, via: number): Promise<unknown> {
  const { partitions } = cluster.sim.image!.topicNamed(name)!
  return Promise.all(partitions.map(({ partition }) => moveLeader(cluster, nodeId, via, name, partition)))
}

function isolate({ sim }: ServedCluster, nodeId: number): void {
  for (const peer of [1, 2, 3].filter((id) => id !== nodeId)) {
    sim.links.cut(nodeId, peer)
    sim.links.cut(peer, nodeId)
  }
}

/** Returns the virtual time that an operation takes. */
function time({ sim }: ServedCluster, operation: Promise<unknown>): number {
  const startMs = sim.world.now
  sim.finish(operation)
  return sim.world.now - startMs
}

function post(cluster: ServedCluster, nodeId: number): Promise<Json> {
  return cluster.call('POST', 'topics/t/records', JOB, {}, cluster.frontOf(nodeId))
}

const WAITS = {
  receive: ['POST', 'topics/t/queues/q/receive?wait=20s'],
  'receive at most once': ['POST', 'topics/t/queues/q/receive?wait=20s&ack=now'],
  poll: ['POST', 'groups/g/members/m/poll?wait=20s'],
  fetch: ['GET', 'topics/t/records?wait=20s'],
}

const SQS_HEADERS = { 'content-type': 'application/x-amz-json-1.0' }

/** More requests that wait, each with the body of its response after a stop. */
const OTHER_WAITS = {
  heartbeat: ['POST', 'groups/idle/members/m/heartbeat?wait=20s', { generation: 1 }, /"generation":1/],
  'fetch of a partition': ['GET', 'topics/t/partitions/0/records?wait=20s', undefined, /"records":\[\]/],
  'fetch of several topics': ['GET', 'records?topics=t,kv&wait=20s', undefined, /"records":\[\]/],
  'fetch of batches': ['GET', 'topics/t/partitions/0/batches?wait=20s', undefined, /^$/],
  'event stream': ['GET', 'topics/t/records/stream', undefined, /retry: \d{3}\n\nevent: drain/],
  'SQS receive': ['POST', '/', { QueueUrl: 'sqs', WaitTimeSeconds: 20 }, /^\{\}$/],
} as const

test('the tables of waiting requests have every operation that can wait for a change', () => {
  const paths = Object.values({ ...WAITS, ...OTHER_WAITS }).map(([, path]) => `/v1/${path}`)
  const untested = Object.entries<Json>(openapi.paths).filter(
    ([template, methods]) =>
      Object.values<Json>(methods).some(({ parameters }) => parameters?.some(({ name }) => name === 'wait')) &&
      !paths.some((path) =>
        new RegExp(`^${template.replace(/\{\w+\}/g, '[^/]+')}\\?wait=`).test(path.replace(/\?.*wait=/, '?wait=')),
      ),
  )
  // These need a job or continue to wait during the drain, and have tests of their own.
  expect(untested.map(([template]) => template.split('/').at(-1))).toEqual([
    'result',
    'extend',
    'commit',
    'abort',
    '{recordKey}',
  ])
})

test.each([1, 2, 3])('a wait for a cancellation neither delays a stop nor fails when broker %d stops', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(post(cluster, 1))
  const { records } = sim.finish(cluster.call('POST', 'topics/t/queues/q/receive?wait=5s'))
  const body = { receipts: [records[0].receipt] }
  const waiting = cluster.call('POST', 'topics/t/queues/q/extend?wait=5s', body, {}, cluster.frontOf(nodeId))
  sim.pass(500)
  expect(time(cluster, cluster.stop(nodeId))).toBeLessThan(2_000)
  expect(sim.finish(waiting)).toMatchObject({ hasCancellation: false })
})

test.each([1, 2, 3])(
  "a wait for a job's result ends with a response that invites a repeat when broker %d stops",
  (nodeId) => {
    const cluster = start()
    const { sim } = cluster
    sim.finish(cluster.call('PUT', 'queues/mail'))
    sim.finish(cluster.call('POST', 'queues/mail/jobs?id=a', { to: 'ann' }))
    const waiting = cluster.frontOf(nodeId).fetch('queues/mail/result?id=a&wait=60s', { method: 'GET' })
    sim.pass(20_000)
    sim.finish(cluster.stop(nodeId))
    expect(sim.finish(waiting.then((response) => response.json()))).toMatchObject({
      code: expect.stringMatching(/^(key-not-found|shutting-down)$/),
      outcome: 'none',
    })
  },
)

test.each([1, 2, 3])('a wait for a key continues during the drain when broker %d stops', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(cluster.call('PUT', 'topics/kv', { partitions: 1, config: { keyIndex: 'on' } }))
  sim.pass(500)
  const waiting = cluster.call('GET', 'topics/kv/keys/k?wait=20s', undefined, {}, cluster.frontOf(nodeId))
  sim.pass(500)
  const stopped = cluster.stop(nodeId)
  sim.pass(5_000)
  sim.finish(cluster.call('PUT', 'topics/kv/keys/k', 'value'))
  expect(sim.finish(waiting)).toBe('value')
  expect(time(cluster, stopped)).toBeLessThan(1_000)
})

// One of the three brokers is the coordinator or leader of each request, and the others forward it.
test.each([1, 2, 3])('waiting requests end at once and take nothing when broker %d stops', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  const front = cluster.frontOf(nodeId)
  const sqs = (action: string, json: object) =>
    cluster.call('POST', '/', json, { ...SQS_HEADERS, 'x-amz-target': `AmazonSQS.${action}` })
  sim.finish(sqs('CreateQueue', { QueueName: 'sqs' }))
  sim.finish(cluster.call('PUT', 'topics/kv', {}))
  for (const group of ['g', 'idle']) {
    sim.finish(cluster.call('PUT', `groups/${group}/members/m`, { topics: ['t'] }))
    sim.finish(cluster.call('POST', `groups/${group}/members/m/poll`))
  }
  const polls = Object.values(WAITS).map(([method, path]) => cluster.call(method, path, undefined, {}, front))
  const others = Object.entries(OTHER_WAITS).map(async ([name, [method, path, json, expected]]) => {
    const headers =
      path === '/'
        ? { ...SQS_HEADERS, 'x-amz-target': 'AmazonSQS.ReceiveMessage' }
        : { 'content-type': 'application/json' }
    const response = await front.fetch(path, { method, headers, body: JSON.stringify(json) })
    return { name, expected, status: response.status, text: await response.text() }
  })
  sim.pass(500)
  expect(front.requestsInFlight).toBe(polls.length + others.length)
  expect(time(cluster, cluster.stop(nodeId))).toBeLessThan(1_000)
  expect(sim.finish(Promise.all(polls)).flatMap(({ records }) => records)).toEqual([])
  for (const ended of sim.finish(Promise.all(others)))
    expect(ended).toMatchObject({ status: 200, text: expect.stringMatching(ended.expected) })
  sim.finish(cluster.call('POST', 'topics/t/records', JOB))
  const { records } = sim.finish(cluster.call('POST', 'topics/t/queues/q/receive?wait=1s'))
  expect(records).toMatchObject([{ value: 'job', attempt: 1 }])
  sim.finish(sqs('SendMessage', { QueueUrl: 'sqs', MessageBody: 'job' }))
  expect(sim.finish(sqs('ReceiveMessage', { QueueUrl: 'sqs', WaitTimeSeconds: 1 })).Messages).toHaveLength(1)
})

test('long polls outlast several moves of their coordinators', () => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(cluster.call('PUT', 'groups/g/members/m', { topics: ['t'] }))
  sim.finish(cluster.call('POST', 'groups/g/members/m/poll'))
  const waiting = Promise.all(Object.values(WAITS).map(([method, path]) => cluster.call(method, path)))
  for (const nodeId of [1, 2, 3]) {
    const { member } = cluster.frontOf(nodeId).broker
    sim.finish(member.operate({ kind: 'drain-broker', nodeId, drains: 'leaders' } as never))
    sim.pass(6_000)
    sim.finish(member.operate({ kind: 'drain-broker', nodeId, drains: 'none' } as never))
  }
  expect(sim.finish(waiting).flatMap(({ records }) => records)).toEqual([])
})

test('writes that are in flight during a move succeed, and are stored once', () => {
  const cluster = start()
  const { sim } = cluster
  for (const broker of sim.brokers) broker.extraSyncMs = 100
  const writes = [1, 2, 3].map((nodeId) => post(cluster, nodeId))
  const target = (leaderOf(cluster) % 3) + 1
  const moved = moveLeader(cluster, target)
  for (let n = 0; n < 20; n++) {
    sim.pass(30)
    writes.push(post(cluster, (n % 3) + 1))
  }
  sim.finish(Promise.all([moved, ...writes]))
  expect(leaderOf(cluster)).toBe(target)
  expect(sim.finish(cluster.call('GET', 'topics/t/records?from=earliest')).records).toHaveLength(writes.length)
})

/** Moves the leader of `t` to a broker that is not the controller, and names the three brokers. */
function assignRoles(cluster: ServedCluster) {
  const controller = cluster.frontOf(1).broker.member.controller!
  const [leader, other] = [1, 2, 3].filter((nodeId) => nodeId !== controller)
  cluster.sim.finish(moveLeader(cluster, leader))
  cluster.sim.pass(3_500)
  return { controller, leader, other }
}

/** Slows all disks alike, so that no broker counts as impaired. */
function slowDisks({ sim }: ServedCluster, syncMs: number): void {
  for (const broker of sim.brokers) broker.extraSyncMs = syncMs
}

/** Starts a write whose commit takes `ms`, because all disks but the controller's stall once. */
function postSlowly(cluster: ServedCluster, leader: number, ms: number): Promise<Json> {
  const { sim } = cluster
  const others = sim.brokers.filter(({ nodeId }) => nodeId !== cluster.frontOf(1).broker.member.controller)
  for (const broker of others) broker.extraSyncMs = ms
  const write = post(cluster, leader)
  sim.pass(20)
  slowDisks(cluster, 0)
  return write
}

test.each([
  ['a move', (cluster: ServedCluster, _: number, other: number) => moveLeader(cluster, other)],
  ['a stop', (cluster: ServedCluster, leader: number) => cluster.stop(leader, 0)],
])('%s waits for a leader whose commit takes four seconds', (_, maintain) => {
  const cluster = start()
  const { sim } = cluster
  const { leader, other } = assignRoles(cluster)
  const writes = [postSlowly(cluster, leader, 4_000)]
  const maintained = maintain(cluster, leader, other)
  for (let n = 0; n < 7; n++) {
    sim.pass(500)
    writes.push(post(cluster, n % 2 === 0 ? leader : other))
  }
  expect(leaderOf(cluster)).toBe(leader)
  sim.finish(Promise.all([maintained, ...writes]))
  expect(leaderOf(cluster)).not.toBe(leader)
  expect(sim.finish(cluster.call('GET', 'topics/t/records?from=earliest')).records).toHaveLength(writes.length)
  expect(cluster.log).not.toContain('handover-timed-out')
})

test('a move goes ahead after five seconds, with a warning, if the old leader cannot commit', () => {
  const cluster = start()
  const { leader, other } = assignRoles(cluster)
  postSlowly(cluster, leader, 6_000).catch(() => {})
  void moveLeader(cluster, other)
  cluster.sim.pass(4_900)
  expect(cluster.log).not.toContain('handover-timed-out')
  cluster.sim.pass(200)
  expect(cluster.log).toMatch(new RegExp(`handover-timed-out.*"nodeId":${leader}`))
  cluster.sim.until('the leader moves', 2_000, () => leaderOf(cluster) === other)
})

test.each([
  ['crashes', 200, ({ sim }: ServedCluster, leader: number) => sim.brokerOf(leader)!.end(null)],
  ['is cut off', 3_600, (cluster: ServedCluster, leader: number) => isolate(cluster, leader)],
])('a handover does not delay the failover of a leader that %s', (_, boundMs, fail) => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  const moved = moveLeader(cluster, other, controller)
  fail(cluster, leader)
  expect(time(cluster, moved)).toBeLessThan(boundMs)
  expect(leaderOf(cluster)).toBe(other)
  sim.finish(post(cluster, other))
})

test('a leader resumes within two seconds if it loses the controller during a handover', () => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  const slow = postSlowly(cluster, leader, 300)
  void moveLeader(cluster, other, controller)
  sim.pass(100)
  sim.brokerOf(controller)!.end(null)
  expect(time(cluster, Promise.all([slow, post(cluster, leader)]))).toBeLessThan(2_200)
})

test('a job whose lease is in doubt after a move spends no attempt', () => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  sim.finish(moveAll(cluster, '__queues', leader, controller))
  sim.finish(post(cluster, leader))
  sim.pass(3_500)
  // The next coordinator gets the lease, but the old one never learns that.
  sim.brokerOf(other)!.extraSyncMs = 300
  const inDoubt = cluster
    .call('POST', 'topics/t/queues/q/receive', undefined, {}, cluster.frontOf(leader))
    .catch(String)
  sim.pass(100)
  sim.links.break(controller, leader)
  const moved = moveAll(cluster, '__queues', other, controller)
  expect(sim.finish(inDoubt)).toContain('"outcome":"unknown"')
  slowDisks(cluster, 0)
  sim.finish(moved)
  const { records } = sim.finish(cluster.call('POST', 'topics/t/queues/q/receive?wait=5s'))
  expect(records).toMatchObject([{ value: 'job', attempt: 1 }])
})

const LAGS = ['sender', 'old leader', 'new leader'].flatMap((role) => [120, 1_500].map((ms) => [role, ms] as const))

test.each(LAGS)('pipelined records stay in order if the %s learns of a move %d ms late', (role, lagMs) => {
  const cluster = new ServedCluster(1, { brokers: 4 })
  const { sim } = cluster
  const controller = cluster.frontOf(1).broker.member.controller!
  const [sender, from, to] = [1, 2, 3, 4].filter((nodeId) => nodeId !== controller)
  sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  const { member } = cluster.frontOf(controller).broker
  sim.finish(member.operate({ kind: 'reassign-partition', name: 't', partition: 0, replicas: [from, to] } as never))
  sim.pass(2_000)
  sim.finish(moveLeader(cluster, from))
  sim.pass(3_500)
  Object.assign(sim.links.times, { delayMsMin: 4 })
  const responses: Json[] = []
  const socket = new SimSocket(cluster.frontOf(sender), (message) => responses.push(message))
  const values = Array.from({ length: 30 + lagMs / 8 }, (_, n) => n)
  const moved = moveLeader(cluster, to, controller)
  // The old leader still gets the request to hold its writes.
  sim.pass(5)
  sim.links.delayControl({ sender, 'old leader': from, 'new leader': to }[role]!, lagMs)
  // With a record in flight, the socket would wait for it before it sends any to the new leader.
  if (role === 'new leader') sim.finish(moved)
  if (role === 'new leader') sim.pass(10)
  for (const value of values) {
    socket.send({ op: 'produce', id: 'p', topic: 't', records: [{ value }] })
    sim.pass(9)
  }
  sim.pass(2_000)
  expect(leaderOf(cluster)).toBe(to)
  expect(responses.filter(({ op }) => op === 'error')).toEqual([])
  const { records } = sim.finish(cluster.call('GET', 'topics/t/records?from=earliest&limit=1000'))
  expect(records.map(({ value }: Json) => value)).toEqual(values)
})

test('a settlement that takes several commits loses no receipt in a move', () => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  sim.finish(moveAll(cluster, '__queues', leader, controller))
  sim.finish(cluster.call('PUT', 'topics/t/queues/q', { attemptsMax: 5 }))
  sim.finish(cluster.call('POST', 'topics/t/records', Array(1_000).fill(JOB[0])))
  const { records } = sim.finish(cluster.call('POST', 'topics/t/queues/q/receive?limit=1000&wait=1s'))
  sim.pass(3_500)
  for (const nodeId of [leader, other]) sim.brokerOf(nodeId)!.extraSyncMs = 50
  const receipts = records.map(({ receipt }: Json) => receipt)
  const settled = cluster.call('POST', 'topics/t/queues/q/nack', { receipts, reason: 'x'.repeat(200) })
  sim.pass(10)
  sim.finish(moveAll(cluster, '__queues', other, controller))
  expect(sim.finish(settled)).toEqual({ count: 1_000 })
})

test('a transaction is stored once if its coordinator moves while a marker is late', () => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  const send = (value: string) =>
    cluster.call('POST', 'records?timeout=20s', { records: [{ topic: 't', value }] }, {}, cluster.frontOf(other))
  sim.finish(send('first'))
  sim.finish(moveAll(cluster, '__transactions', other, controller))
  sim.pass(3_500)
  // The marker of the next commit does not reach its partition.
  const stalled = spyOn(TransactionMarkerWriter.prototype, 'notifyParticipants').mockReturnValueOnce(
    new Promise(() => {}),
  )
  const sent = send('second')
  sim.pass(5_500)
  stalled.mockRestore()
  sim.links.delayControl(leader, 300)
  sim.finish(Promise.all([moveAll(cluster, '__transactions', leader, controller), sent]))
  sim.pass(1_000)
  const { records } = sim.finish(cluster.call('GET', 'topics/t/records?from=earliest'))
  expect(records.map(({ value }: Json) => value)).toEqual(['first', 'second'])
})

test.each(['local', 'forwarded'])('a request with acks=0 that fails after a %s append is not repeated', (kind) => {
  const cluster = start()
  const { sim } = cluster
  const { controller, leader, other } = assignRoles(cluster)
  sim.finish(cluster.call('PUT', 'topics/two', { partitions: 2 }))
  const keys: string[] = []
  for (const key of 'abcdefgh')
    keys[sim.finish(cluster.call('POST', 'topics/two/records', [{ key, value: 0 }])).partitions[0].partition] = key
  sim.finish(moveLeader(cluster, kind === 'local' ? leader : other, controller, 'two', 0))
  sim.finish(moveLeader(cluster, leader, controller, 'two', 1))
  sim.finish(moveLeader(cluster, other, controller))
  sim.pass(100)
  const { id } = sim.image!.topicNamed('two')!
  const front = cluster.frontOf(leader)
  spyOn(front.broker.route(id)!.replica(1)!, 'append').mockReturnValue({ kind: 'lead-ended' })
  const records = keys.map((key) => ({ key, value: 'job' }))
  const failed = cluster.call('POST', 'topics/two/records?acks=0', records, {}, front).catch(String)
  expect(sim.finish(failed)).toMatch(/"code":"no-leader","outcome":"unknown"/)
  sim.pass(500)
  const stored = sim.finish(cluster.call('GET', 'topics/two/records?from=earliest')).records
  expect(stored.filter(({ value }: Json) => value === 'job')).toHaveLength(1)
})

test('a purge succeeds at every moment of a move of its coordinator', () => {
  const cluster = start()
  const { sim } = cluster
  slowDisks(cluster, 5)
  for (let n = 0; n < 15; n++) {
    sim.finish(post(cluster, 1))
    const purged = sim.sleep(2 * n).then(() => cluster.call('POST', 'topics/t/queues/q/purge'))
    const moved = sim.sleep(20).then(() => moveAll(cluster, '__queues', (n % 3) + 1, 1))
    expect(sim.finish(Promise.all([purged, moved]))[0]).toMatchObject({ ready: 0 })
    sim.pass(100)
  }
})

test('a repeated trim spares a topic that was created again meanwhile', () => {
  const cluster = start()
  const { sim } = cluster
  const { fetchPath, member } = sim.brokerOf(leaderOf(cluster))!.life!.parts!
  spyOn(fetchPath, 'trimLocal').mockResolvedValueOnce({ kind: 'trim-unconfirmed' })
  spyOn(member, 'awaitLeaderMove').mockImplementationOnce(async () => {
    await cluster.call('DELETE', 'topics/t')
    await cluster.call('PUT', 'topics/t', { partitions: 1 })
    await post(cluster, 1)
    return true
  })
  expect(sim.finish(fetchPath.trim('t', 0, 1))).toEqual({ kind: 'trim-unconfirmed' })
  expect(sim.finish(cluster.call('GET', 'topics/t/records?from=earliest')).records).toHaveLength(1)
})

test('a trim succeeds at every moment of a move', () => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(cluster.call('POST', 'topics/t/records', Array(40).fill(JOB[0])))
  slowDisks(cluster, 5)
  for (let n = 1; n <= 40; n++) {
    const trimmed = sim.sleep(n).then(() => cluster.call('POST', 'topics/t/trim', { partition: 0, beforeOffset: n }))
    const moved = sim.sleep(20).then(() => moveLeader(cluster, (leaderOf(cluster) % 3) + 1))
    expect(sim.finish(Promise.all([trimmed, moved]))[0]).toMatchObject({ logStartOffset: n })
    sim.pass(100)
  }
})

test('a leader ends its hold if no move follows, and does not hold again at once', () => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const { id } = sim.image!.topicNamed('t')!
  const { life } = sim.brokerOf(leader)!
  const { replica } = [...life!.broker!.localPartitions()].find(({ replica }) => replica?.topicId === id)!
  const hold = () => replica!.holdWrites(new Timers(life!.clock))
  sim.finish(hold())
  expect(time(cluster, post(cluster, leader))).toBeWithin(1_500, 2_200)
  sim.finish(hold())
  expect(time(cluster, post(cluster, leader))).toBeLessThan(100)
})

test('a leader ends its hold after seven seconds, even if the controller keeps renewing it', () => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const { broker, clock } = sim.brokerOf(leader)!.life!
  const replica = broker!.route(sim.image!.topicNamed('t')!.id)!.replica(0)!
  const timers = new Timers(clock)
  const isHolding = Array.from({ length: 8 }, () => {
    void replica.holdWrites(timers)
    sim.pass(1_100)
    return replica.handover !== null
  })
  expect(isHolding).toEqual([...Array(6).fill(true), false, false])
})

test('a broker hands over its leaderships even if it has no time to drain', () => {
  const cluster = start()
  const leader = leaderOf(cluster)
  cluster.sim.finish(cluster.stop(leader, 0))
  expect(time(cluster, post(cluster, (leader % 3) + 1))).toBeLessThan(500)
})

const SLOW_REQUESTS = {
  'long poll': ['POST', 'topics/t/queues/q/receive?wait=20s', {}],
  records: ['POST', 'topics/t/records', JOB],
  'records with an idempotency key': ['POST', 'topics/t/records', JOB, { 'idempotency-key': 'k' }],
  'records of a new topic': ['POST', 'topics/new/records', JOB],
  'delayed records': ['POST', 'topics/t/records?delay=1h', JOB],
  'records of several topics': ['POST', 'records', { records: [{ topic: 't', value: 'job' }] }],
  'a value': ['PUT', 'topics/kv/keys/k', 'job'],
  'a conditional value': ['PUT', 'topics/kv/keys/new', 'job', { 'if-none-match': '*' }],
  'an SQS message': [
    'POST',
    '/',
    { QueueUrl: 'sqs', MessageBody: 'job' },
    { ...SQS_HEADERS, 'x-amz-target': 'AmazonSQS.SendMessage' },
  ],
} as const

test('a stopping broker serves the requests whose bodies are still arriving', async () => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(cluster.call('PUT', 'topics/kv', { config: { keyIndex: 'on' } }))
  sim.finish(
    cluster.call('POST', '/', { QueueName: 'sqs' }, { ...SQS_HEADERS, 'x-amz-target': 'AmazonSQS.CreateQueue' }),
  )
  const front = cluster.frontOf(leaderOf(cluster))
  const arrived = Promise.withResolvers<void>()
  const requests = Object.entries(SLOW_REQUESTS).map(async ([name, [method, path, json, more]]) => {
    const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
      await arrived.promise
      controller.enqueue(Buffer.from(JSON.stringify(json)))
      controller.close()
    }
    const headers = { 'content-type': 'application/json', ...more }
    const response = await front.fetch(path, { method, headers, body: new ReadableStream({ pull }) })
    return response.ok ? [] : [`${name}: ${await response.text()}`]
  })
  const stopped = cluster.stop(leaderOf(cluster))
  sim.pass(2_000)
  // Bodies time out on the real clock.
  await Bun.sleep(400)
  arrived.resolve()
  expect(sim.finish(Promise.all(requests)).flat()).toEqual([])
  sim.finish(stopped)
})

test.each([1, 2])(
  'the controller returns no leadership to broker %d while it stops, but after its restart',
  (nodeId) => {
    const cluster = start()
    const { sim } = cluster
    sim.finish(cluster.call('PUT', 'topics/spread', { partitions: 3 }))
    const partitions = () => sim.image!.topicNamed('spread')!.partitions
    const leads = (): boolean => partitions().some(({ leader }) => leader === nodeId)
    expect(leads()).toBeTrue()
    sim.finish(cluster.frontOf(nodeId).broker.transferLeaderships())
    const handedOver = partitions()
    sim.pass(12_000)
    expect(partitions()).toEqual(handedOver)
    sim.finish(cluster.stop(nodeId))
    sim.finish(cluster.start(nodeId))
    sim.until('the broker leads again', 20_000, leads)
  },
)

test.each([{}, { 'idempotency-key': 'k' }])(
  'a draining leader accepts a forwarded write with the headers %j',
  (more) => {
    const cluster = start()
    const leader = leaderOf(cluster)
    cluster.frontOf(leader).broker.beginDrain()
    const write = cluster.call('POST', 'topics/t/records', JOB, more, cluster.frontOf((leader % 3) + 1))
    expect(time(cluster, write)).toBeLessThan(500)
  },
)

test('a stopping broker hands over to a drained broker if no other is in sync', () => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const { broker } = cluster.frontOf(leader)
  for (const nodeId of [1, 2, 3].filter((id) => id !== leader))
    sim.finish(broker.member.operate({ kind: 'drain-broker', nodeId, drains: 'leaders' } as never))
  sim.finish(broker.transferLeaderships())
  expect(broker.image.topicNamed('t')!.partitions[0].leader).not.toBe(leader)
})

test('behind a proxy, a stopping broker fails its readiness check first and keeps serving', () => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const stopped = cluster.stop(leader, 10_000, true)
  sim.pass(3_500)
  expect(sim.finish(cluster.frontOf(leader).fetch('/readyz', {})).status).toBe(503)
  sim.finish(post(cluster, leader))
  expect(leaderOf(cluster)).toBe(leader)
  expect(time(cluster, stopped)).toBeLessThan(1_500)
})

test.each([
  [10_000, false],
  [10_000, true],
  [2_000, true],
])('a job that never ends holds a stop for the drain time of %d ms (behind a proxy: %p)', (drainMs, hasProxies) => {
  const cluster = start()
  const { sim } = cluster
  const jobs: Json[] = []
  const socket = new SimSocket(cluster.frontOf(1), ({ records = [] }) => jobs.push(...records))
  socket.send({ op: 'receive', id: 'r', topic: 't', queue: 'q', credit: 1 })
  sim.finish(post(cluster, 1))
  sim.pass(500)
  expect(jobs).toHaveLength(1)
  const overtimeMs = time(cluster, cluster.stop(1, drainMs, hasProxies)) - drainMs
  expect(Math.abs(overtimeMs)).toBeLessThan(1_000)
})

test.each([
  ['outlasts the drain', 1],
  ['came from an earlier connection', 2],
])('a worker whose job %s gets a response to all that it sends until 500 ms after `drain`', (_, receivedAt) => {
  const cluster = start()
  const { sim } = cluster
  const messages: Json[] = []
  const connect = (nodeId: number): SimSocket => {
    const socket = new SimSocket(cluster.frontOf(nodeId), (message) => messages.push(message))
    socket.send({ op: 'receive', id: 'r', topic: 't', queue: 'q', credit: 1, keepLeases: true })
    return socket
  }
  const first = connect(receivedAt)
  sim.finish(post(cluster, 1))
  sim.pass(500)
  const socket = receivedAt === 1 ? first : connect(1)
  const receipts = messages.flatMap(({ records = [] }) => records).map(({ receipt }) => receipt)
  for (const broker of sim.brokers) broker.extraSyncMs = 50
  const stopped = cluster.stop(1, 2_000)
  let sent = 0
  for (let lateMs = 0; lateMs < 500; lateMs += socket.isDraining ? 20 : 0, sent++) {
    socket.send({ op: 'extend', id: 'e', sub: 'r', receipts, leaseMs: 30_000 })
    sim.pass(20)
  }
  sim.finish(stopped)
  expect(messages.filter(({ op, id }) => op === 'ok' && id === 'e').length).toBe(sent)
})

test("every broker reads a group's offsets, for the Kafka clients that still ask the previous coordinator", () => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(post(cluster, 1))
  sim.finish(cluster.call('PUT', 'groups/g/members/m', { topics: ['t'], from: 'earliest' }))
  const { cursor } = sim.finish(cluster.call('POST', 'groups/g/members/m/poll?wait=5s'))
  sim.finish(cluster.call('POST', `groups/g/members/m/poll?commit=${cursor}`))
  const request = { group: 'g', member: null, dropsOrphans: false }
  for (const nodeId of [1, 2, 3]) {
    const stored = sim.finish(cluster.frontOf(nodeId).broker.groups.readOffsets(request))
    expect(stored).toMatchObject({ offsets: [{ nextOffset: 1 }] })
  }
})
