// `reconnectMs` shortens the session of a member only if its connection is known to have ended.

import { expect, test } from 'bun:test'
import { SimSocket } from './applications.ts'
import { ServedCluster } from './served-cluster.ts'

const MEMBERS = {
  asking: { reconnectMs: 10_000 },
  live: { reconnectMs: 10_000 },
  plain: {},
  stated: { reconnectMs: 10_000, sessionMs: 45_000 },
  static: { reconnectMs: 10_000, static: 'a' },
}

const ENDINGS = {
  'its broker stops': (cluster: ServedCluster) => cluster.stop(1),
  async 'all brokers restart'(cluster: ServedCluster) {
    await Promise.all([1, 2, 3].map((nodeId) => cluster.stop(nodeId)))
    await Promise.all([1, 2, 3].map((nodeId) => cluster.start(nodeId)))
  },
  'its broker fails': async (cluster: ServedCluster) => cluster.crash(1),
}

test.each([
  ['its broker stops', ['asking']],
  ['all brokers restart', ['asking']],
  ['its broker fails', []],
])('if %s, the members that are removed before the end of their session are %j', (ending, removed) => {
  const cluster = new ServedCluster(1)
  const { sim } = cluster
  const join = (group: string, nodeId: number): void =>
    new SimSocket(cluster.frontOf(nodeId), () => {}).send({
      op: 'subscribe',
      id: 's',
      topics: ['t'],
      group,
      member: 'm',
      ...MEMBERS[group],
    })
  const listRemoved = () =>
    Object.keys(MEMBERS).filter((group) => sim.finish(cluster.call('GET', `groups/${group}`)).members.length === 0)
  sim.finish(cluster.call('PUT', 'topics/t', { partitions: 1 }))
  for (const group of Object.keys(MEMBERS)) join(group, 1)
  sim.pass(2_000)
  sim.finish(ENDINGS[ending](cluster))
  sim.pass(7_000)
  expect(listRemoved()).toEqual([])
  join('live', 2)
  for (const ms of [7_000, 25_000]) {
    sim.pass(ms)
    expect(listRemoved()).toEqual(removed)
  }
})
