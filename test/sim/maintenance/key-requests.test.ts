// A stopping broker finishes the key requests that it has admitted, even if their leader is not ready at first.

import { expect, spyOn, test } from 'bun:test'
import { KeyLeader } from '../../../src/core/services/keys/key-leader.ts'
import { ServedCluster } from './served-cluster.ts'

const NODE_IDS = [1, 2, 3]
const INDEXED = { partitions: 1, config: { cleanup: 'compact', keyIndex: 'on' } }

const REQUESTS = [
  [200, 'GET', 'topics/kv/keys/k'],
  [404, 'GET', 'topics/kv/keys/absent?wait=5s'],
  [200, 'GET', 'topics/kv/keys'],
  [200, 'GET', 'topics/kv/records?from=state'],
  [200, 'PUT', 'topics/kv/keys/k', 'next'],
  [200, 'DELETE', 'topics/kv/keys/old'],
  [200, 'GET', 'topics/t/queues/q/job?id=one'],
] as const

function start(): ServedCluster {
  const cluster = new ServedCluster(1)
  const { sim } = cluster
  for (const topic of ['kv', 'results']) sim.finish(cluster.call('PUT', `topics/${topic}`, INDEXED))
  sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  sim.finish(cluster.call('PUT', 'topics/t/queues/q', { results: 'results' }))
  sim.finish(cluster.call('POST', 'topics/t/records', [{ value: 'job', headers: { 'job-id': 'one' } }]))
  for (const key of ['k', 'old']) sim.finish(cluster.call('PUT', `topics/kv/keys/${key}`, 'value'))
  sim.pass(500)
  return cluster
}

const leaderOf = ({ sim }: ServedCluster): number => sim.image!.topicNamed('kv')!.partitions[0].leader!

test.each(NODE_IDS)('key requests wait for a loading leader while broker %d drains', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  using loading = spyOn(KeyLeader.prototype, 'run').mockReturnValue({ kind: 'loading' })
  const results = REQUESTS.map(async ([, method, path, body]) => {
    const { status } = await cluster.frontOf(nodeId).fetch(path, { method, body })
    return [status, method, path]
  })
  sim.pass(100)
  const stopped = cluster.stop(nodeId)
  sim.pass(2_000)
  loading.mockRestore()
  expect(sim.finish(Promise.all(results))).toEqual(REQUESTS.map((request) => request.slice(0, 3)))
  sim.finish(stopped)
})

test.each(NODE_IDS)('no wait for the result of a job prolongs the drain of broker %d', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  sim.finish(cluster.call('POST', 'queues/mail/jobs?id=a', { to: 'ann' }))
  const front = cluster.frontOf(nodeId)
  const paths = ['topics/mail.results/keys/mail:mail:a?wait=60s', 'queues/mail/result?id=a&wait=60s']
  const waiting = Promise.all(paths.map((path) => front.fetch(path, {})))
  sim.pass(17_000)
  expect(front.requestsInFlight).toBe(2)
  const stopped = cluster.stop(nodeId)
  for (let step = 0; step < 100 && !front.broker.hasBegunDrain; step++) sim.pass(100)
  sim.pass(500)
  expect(front.requestsInFlight).toBe(0)
  for (const { status } of sim.finish(waiting)) expect(status).toBeOneOf([404, 503])
  sim.finish(stopped)
})

test.each(['has exited', 'is stopping too'])('a wait for a key does not prolong a drain if its leader %s', (state) => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const [via, third] = NODE_IDS.filter((nodeId) => nodeId !== leader)
  const front = cluster.frontOf(via)
  sim.brokerOf(third)!.end(null)
  if (state === 'has exited') sim.brokerOf(leader)!.end(null)
  else cluster.frontOf(leader).broker.beginDrain()
  const waiting = front.fetch('topics/kv/keys/absent?wait=60s', {})
  sim.pass(500)
  expect(front.requestsInFlight).toBe(1)
  front.broker.announceStop()
  front.broker.beginDrain()
  sim.pass(200)
  expect(front.requestsInFlight).toBe(0)
  expect(sim.finish(waiting).status).toBe(503)
})

test.each([
  ['watching its key', 404],
  ['about to retry', 503],
])('a wait that is %s does not prolong the drain of the last broker', (_, status) => {
  const cluster = start()
  const { sim } = cluster
  const leader = leaderOf(cluster)
  const front = cluster.frontOf(leader)
  using run = spyOn(KeyLeader.prototype, 'run')
  if (status === 503) run.mockReturnValue({ kind: 'loading' })
  const waiting = front.fetch('topics/kv/keys/absent?wait=60s', {})
  sim.pass(500)
  for (const broker of sim.brokers) if (broker.nodeId !== leader) broker.end(null)
  run.mockRestore()
  front.broker.beginDrain()
  sim.pass(200)
  expect(front.requestsInFlight).toBe(0)
  expect(sim.finish(waiting).status).toBe(status)
})

test.each(NODE_IDS)('the longest wait ends by its own timeout if broker %d stops with a drain of 65 s', (nodeId) => {
  const cluster = start()
  const { sim } = cluster
  const startMs = sim.world.now
  const waiting = cluster.frontOf(nodeId).fetch('topics/kv/keys/absent?wait=60s', {})
  const stopped = cluster.stop(nodeId, 65_000)
  sim.pass(59_000)
  const { status, headers } = sim.finish(waiting)
  expect([status, headers.get('retry-after')]).toEqual([404, null])
  sim.finish(stopped)
  expect(sim.world.now - startMs).toBeWithin(59_900, 62_000)
})

test('a wait for a loading leader gets a retryable error when the drain ends', () => {
  const cluster = start()
  const { sim } = cluster
  const front = cluster.frontOf(1)
  using _ = spyOn(KeyLeader.prototype, 'run').mockReturnValue({ kind: 'loading' })
  const waiting = front.fetch('topics/kv/keys/absent?wait=60s', {})
  sim.pass(100)
  front.broker.beginDrain()
  sim.pass(9_000)
  expect(front.requestsInFlight).toBe(1)
  front.broker.stopTakingWork()
  sim.pass(200)
  expect(front.requestsInFlight).toBe(0)
  expect(sim.finish(sim.finish(waiting).json())).toMatchObject({ code: 'shutting-down', retryable: true })
})

test.each(NODE_IDS)('a draining leader serves the keys that are read and written through broker %d', (via) => {
  const cluster = start()
  const { sim } = cluster
  cluster.frontOf(leaderOf(cluster)).broker.beginDrain()
  sim.finish(cluster.call('PUT', 'topics/kv/keys/k', 'new', {}, cluster.frontOf(via)))
  expect(sim.finish(cluster.call('GET', 'topics/kv/keys/k', undefined, {}, cluster.frontOf(via)))).toBe('new')
})

const ENDINGS = {
  'times out': () => {},
  'sees a deletion': (cluster: ServedCluster) => void cluster.call('DELETE', 'topics/kv/keys/k'),
  'loses its leader': (cluster: ServedCluster) => cluster.frontOf(leaderOf(cluster)).broker.beginDrain(),
}

for (const via of NODE_IDS)
  test.each([
    ['absent', 'times out', 404, null],
    ['k', 'times out', 304, null],
    ['large', 'times out', 304, null],
    ['k', 'sees a deletion', 404, null],
    ['absent', 'loses its leader', 404, '1'],
    ['k', 'loses its leader', 304, '1'],
    ['large', 'loses its leader', 304, '1'],
  ])(`a wait for "%s" on broker ${via} that %s gets %d with Retry-After %p`, (key, ending, status, retryAfter) => {
    const cluster = start()
    const { sim } = cluster
    sim.finish(
      cluster.call(
        'PUT',
        'topics/kv/keys/large',
        Array.from({ length: 50_000 }, () => cluster.random.int(0, 1e9)),
      ),
    )
    const [front, path] = [cluster.frontOf(via), `topics/kv/keys/${key}`]
    const etag = sim.finish(front.fetch(path, {})).headers.get('etag')
    const waiting = front.fetch(`${path}?wait=2s`, { headers: etag === null ? {} : { 'if-none-match': etag } })
    sim.pass(500)
    ENDINGS[ending](cluster)
    const response = sim.finish(waiting)
    expect([response.status, response.headers.get('retry-after')]).toEqual([status, retryAfter])
  })
