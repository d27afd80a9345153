// The first group of a cluster gets its offsets from a transaction: the topic for groups is made on the way, and another broker may lead it.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

const GROUPS = 12

test('offsets of the first groups are taken in transactions, whoever comes to coordinate them', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.call('POST', '/v1/topics/in/records', { value: 1 })
    const offsets = [{ topic: 'in', partition: 0, nextOffset: 1 }]
    const groups = Array.from({ length: GROUPS }, (_, i) => `g${i}`)
    const begun = await Promise.all(
      groups.map(() => broker.call<{ transaction: string }>('POST', '/v1/transactions', {})),
    )
    await Promise.all(
      begun.map(async ({ transaction }, i) => {
        await broker.call('POST', `/v1/transactions/${transaction}/offsets`, { group: groups[i], offsets })
        await broker.call('POST', `/v1/transactions/${transaction}/commit`)
      }),
    )
    for (const group of groups)
      expect(await broker.call('GET', `/v1/groups/${group}/offsets`)).toMatchObject({ offsets })
  })
}, 60_000)
