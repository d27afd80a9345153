// Tests replica placement with drained brokers, and leader balancing after a cold start.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { repetitionCount } from '../../support/repetitions.ts'

interface TopicView {
  partitions: { leader: number | null; isr: number[] }[]
}

test('a new topic gets three replicas even if leadership has been drained from two of the three brokers', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(3)
    for (const id of [1, 2]) await broker.call('POST', `/v1/brokers/${id}/drain`, {})
    await broker.call('PUT', '/v1/topics/t', { partitions: 3 })
    const { partitions } = await broker.call<TopicView>('GET', '/v1/topics/t')
    expect(partitions.map(({ leader, isr }) => [leader, isr.length])).toEqual([
      [3, 3],
      [3, 3],
      [3, 3],
    ])
  })
})

test('after the entire cluster restarts, leaders are balanced within 30 s once the replicas are in sync', async () => {
  const share = repetitionCount(110, 20)
  await ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3 * share })
    for (const id of [3, 2, 1]) await cluster.stop(id)
    await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
    const partitions = async (): Promise<TopicView['partitions']> =>
      (await cluster.broker(1).call<TopicView>('GET', '/v1/topics/t')).partitions
    await pollUntilTrue(Date.now() + 60_000, async () => (await partitions()).every(({ isr }) => isr.length === 3), 250)
    const leaderCounts = async (): Promise<number[]> => {
      const all = await partitions()
      return [1, 2, 3].map((id) => all.filter(({ leader }) => leader === id).length)
    }
    await pollUntilTrue(Date.now() + 30_000, async () => (await leaderCounts()).every((count) => count === share), 250)
    expect(await leaderCounts()).toEqual([share, share, share])
  })
})
