// A planned move fails no bulk change of a queue, however long the change takes, and holds no write while it waits.

import { expect, spyOn, test } from 'bun:test'
import { QueueCoordinator } from '../../../src/core/services/queues/queue-coordinator.ts'
import { type Json, ServedCluster } from './served-cluster.ts'

const QUEUE = 'topics/t/queues/q'
const WAITING = { delayMs: 3_600_000 }
const DEAD = { dead: true }

/** Starts a cluster whose queue has `count` failed jobs. */
function start(count: number, nack: Json, partitions = 1): ServedCluster {
  const cluster = new ServedCluster(1)
  const call = (method: string, path: string, body?: Json): Json => cluster.sim.finish(cluster.call(method, path, body))
  call('PUT', 'topics/t', { partitions })
  call('PUT', 'topics/other', { partitions: 3 })
  call('PUT', QUEUE, { deadLetter: null })
  const batch = Math.min(1_000, count / partitions)
  for (let n = 0; n < count / batch; n++)
    call('POST', `topics/t/partitions/${n % partitions}/records`, Array(batch).fill({ value: 1 }))
  for (let failed = 0; failed < count;) {
    const { records } = call('POST', `${QUEUE}/receive?limit=1000&wait=5s`)
    failed += records.length
    call('POST', `${QUEUE}/nack`, { receipts: records.map(({ receipt }: Json) => receipt), ...nack })
  }
  return cluster
}

function coordinatorOf(cluster: ServedCluster): number {
  return [1, 2, 3].find((id) => cluster.frontOf(id).broker.queues.count > 0)!
}

const MOVES = {
  stop: (cluster: ServedCluster, nodeId: number) => cluster.stop(nodeId),
  move: (cluster: ServedCluster, nodeId: number) =>
    cluster.frontOf(nodeId).broker.member.operate({ kind: 'leave-leads', nodeId }),
}

function setSyncMs({ sim }: ServedCluster, syncMs: number): void {
  for (const broker of sim.brokers) broker.extraSyncMs = syncMs
}

const LISTED = { records: Array.from({ length: 20 }, (_, partition) => ({ partition, offset: 0 })) }

/** Each row has the request, the queue before it, the time of a sync, and the response. */
const CHANGES = {
  'a short redrive': [['redrive', {}], [5_000, DEAD], 50, { count: 5_000 }],
  'a redrive of listed jobs': [['redrive', LISTED], [20, DEAD, 20], 50, { count: 20 }],
  'a long redrive': [['redrive', {}], [8_000, DEAD], 200, { operation: expect.any(String) }],
  'a long retry': [['retry', {}], [8_000, WAITING], 200, { operation: expect.any(String) }],
} as const

for (const [kind, move] of Object.entries(MOVES))
  for (const [name, [[action, body], [count, nack, partitions], syncMs, expected]] of Object.entries(CHANGES))
    test(`${name} succeeds during a ${kind} of its coordinator`, () => {
      const cluster = start(count, nack, partitions)
      const { sim } = cluster
      const nodeId = coordinatorOf(cluster)
      const front = cluster.frontOf((nodeId % 3) + 1)
      setSyncMs(cluster, syncMs)
      const changed = cluster.call('POST', `${QUEUE}/${action}`, body, {}, front)
      const moved = sim.sleep(syncMs).then((): Promise<unknown> => move(cluster, nodeId))
      expect(sim.finish(Promise.all([changed, moved]))[0]).toMatchObject(expected)
      setSyncMs(cluster, 0)
      sim.pass(5_000)
      expect(sim.finish(cluster.call('GET', QUEUE))).toMatchObject({ ready: count, dead: 0, waiting: 0 })
    })

test('writes and deliveries continue while a move waits for a redrive', () => {
  const cluster = start(8_000, DEAD)
  const { sim } = cluster
  setSyncMs(cluster, 80)
  const changed = cluster.call('POST', `${QUEUE}/redrive`, {})
  sim.pass(100)
  const moved = MOVES.move(cluster, coordinatorOf(cluster))
  sim.pass(100)
  const startMs = sim.world.now
  const posts = [0, 1, 2].map((n) => cluster.call('POST', `topics/other/partitions/${n}/records`, [{ value: 1 }]))
  sim.finish(Promise.all([...posts, cluster.call('POST', `${QUEUE}/receive`)]))
  expect(sim.world.now - startMs).toBeLessThan(500)
  sim.finish(Promise.all([changed, moved]))
})

test('a change that arrives while a move waits runs at the next coordinator', () => {
  const cluster = start(40, DEAD, 20)
  const { sim } = cluster
  setSyncMs(cluster, 50)
  const records = LISTED.records.map(({ partition }) => ({ partition, offset: 1 }))
  const first = cluster.call('POST', `${QUEUE}/redrive`, LISTED)
  const moved = sim.sleep(50).then(() => MOVES.move(cluster, coordinatorOf(cluster)))
  const second = sim.sleep(900).then(() => cluster.call('POST', `${QUEUE}/redrive`, { records }))
  expect(sim.finish(Promise.all([first, second, moved])).slice(0, 2)).toEqual([{ count: 20 }, { count: 20 }])
})

test.each([
  ['purge', 70_000, undefined, { waiting: 0, ready: 0, cancelled: 70_000 }],
  ['order', 8_000, { order: 'key' }, { waiting: 8_000, order: 'key' }],
])('the response to "%s" holds if the move does not wait for its last step', (action, count, body, expected) => {
  const cluster = start(count, WAITING)
  const { sim } = cluster
  const nodeId = coordinatorOf(cluster)
  const front = cluster.frontOf(nodeId)
  front.broker.member.stepwise.pause = async () => {}
  setSyncMs(cluster, 200)
  const changed = cluster.call('POST', `${QUEUE}/${action}`, body, {}, front)
  const moved = sim.sleep(50).then(() => MOVES.move(cluster, nodeId))
  expect(sim.finish(Promise.all([changed, moved]))[0]).toMatchObject(expected)
  setSyncMs(cluster, 0)
  sim.pass(5_000)
  expect(sim.finish(cluster.call('GET', QUEUE))).toMatchObject(expected)
})

test.each([
  ['a stored retry returns its operation', {}, /^200 .*"operation"/, 20],
  ['a retry of listed jobs has an unknown outcome', LISTED, /^504 /, 1],
])('%s if a step is refused before the queue is unloaded', (_, body, expected, ready) => {
  const cluster = start(20, WAITING, 20)
  const { sim } = cluster
  const submit = Reflect.get(QueueCoordinator.prototype, 'submit')
  let steps = 0
  using _spy = spyOn(QueueCoordinator.prototype, 'submit').mockImplementation(function (command, ...rest) {
    if (command.kind === 'bulk-step' && ++steps === 2) return Promise.resolve({ kind: 'coordinator-loading' })
    return submit.call(this, command, ...rest)
  })
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = sim.finish(cluster.frontOf(coordinatorOf(cluster)).fetch(`${QUEUE}/retry`, init))
  expect(`${response.status} ${sim.finish(response.text())}`).toMatch(expected)
  sim.pass(5_000)
  expect(sim.finish(cluster.call('GET', QUEUE))).toMatchObject({ ready })
})
