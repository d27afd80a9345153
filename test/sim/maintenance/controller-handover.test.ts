// A controller that gives up its role on purpose reports the outcome of every change that it has accepted.

import { expect, test } from 'bun:test'
import { ServedCluster } from './served-cluster.ts'

const RESIGNATIONS = {
  stops: (cluster: ServedCluster, nodeId: number) => cluster.stop(nodeId),
  'stops voting': (cluster: ServedCluster, nodeId: number) => cluster.call('DELETE', `cluster/voters/${nodeId}`),
}

/** The sync times of the controller and of the other brokers. */
const DISKS = [
  [5, 5],
  [80, 1],
  [1, 40],
]

function start() {
  const cluster = new ServedCluster(1, { brokers: 4 })
  const { sim } = cluster
  sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  const controller = sim.brokers.find(({ life }) => life!.parts!.metadata.isController)!
  const front = cluster.frontOf(sim.brokers.find((one) => one !== controller)!.nodeId)
  const change = (n: number) => cluster.call('PATCH', 'topics/t', { config: { retentionMs: 60_000 + n } }, {}, front)
  return { cluster, sim, controller, change }
}

for (const [name, resign] of Object.entries(RESIGNATIONS))
  test.each(DISKS)(`no change fails while the controller ${name} (syncs of %d and %d ms)`, (ownMs, otherMs) => {
    const { cluster, sim, controller, change } = start()
    const { metadata } = controller.life!.parts!
    for (const broker of sim.brokers) broker.extraSyncMs = broker === controller ? ownMs : otherMs
    const changes = Promise.allSettled(Array.from({ length: 100 }, (_, n) => sim.sleep(3 * n).then(() => change(n))))
    sim.pass(50)
    const resigned = resign(cluster, controller.nodeId)
    sim.until('the controller has resigned', 700, () => !metadata.isController)
    sim.finish(resigned)
    expect(sim.finish(changes).flatMap((one) => one.reason?.message ?? [])).toEqual([])
  })

test.each([
  ['is idle', 100],
  ['has a hung disk', 1_200],
])('a stopping controller that %s resigns within %d ms', (state, withinMs) => {
  const { cluster, sim, controller, change } = start()
  const { metadata } = controller.life!.parts!
  if (state === 'has a hung disk') controller.extraSyncMs = 60_000
  change(0).catch(() => {})
  sim.pass(100)
  void cluster.frontOf(controller.nodeId).broker.transferLeaderships()
  sim.pass(withinMs)
  expect(metadata.isController).toBe(false)
})

test('a controller appends nothing while it waits for its last commits', () => {
  const { cluster, sim, controller } = start()
  const { metadata } = controller.life!.parts!
  const raft = metadata.quorum.raft!
  for (const broker of sim.brokers) broker.extraSyncMs = 200
  const accepted = cluster.call('PUT', 'topics/accepted', { partitions: 1 })
  sim.until('the change is appended', 1_000, () => raft.lastIndex >= metadata.quorum.committedEnd)
  const { lastIndex } = raft
  const resigned = metadata.resign(() => raft.lastIndex)
  const late = metadata.decide({ kind: 'delete-topic', name: 't' })
  expect(sim.finish(resigned)).toBe(lastIndex)
  expect(sim.finish(late)).toEqual({ kind: 'refused', why: 'not-controller' })
  sim.finish(accepted)
})

test('a controller takes changes again if it could not resign', () => {
  const { sim, controller, change } = start()
  const { metadata } = controller.life!.parts!
  expect(sim.finish(metadata.resign(() => 'refused'))).toBe('refused')
  sim.finish(change(7))
  expect(metadata.isController).toBe(true)
  expect(metadata.image.topicNamed('t')!.config.retentionMs).toBe(60_007)
})

test('a stop continues only once the controller has stepped down', () => {
  const { sim, controller } = start()
  const { metadata } = controller.life!.parts!
  expect(sim.finish(metadata.transferLeadership().then(() => metadata.isController))).toBe(false)
})
