// Tests a transaction that commits the first group offsets of a cluster. This creates the internal groups topic, which
// another broker may lead.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

const GROUP_COUNT = 12

test('transactions commit group offsets even if the internal groups topic does not exist yet', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.call('POST', '/v1/topics/in/records', { value: 1 })
    const offsets = [{ topic: 'in', partition: 0, nextOffset: 1 }]
    const groups = Array.from({ length: GROUP_COUNT }, (_, i) => `g${i}`)
    const begun = await Promise.all(
      groups.map(() => broker.call<{ transaction: string }>('POST', '/v1/transactions', {})),
    )
    await Promise.all(
      begun.map(async ({ transaction }, i) => {
        await broker.call('POST', `/v1/transactions/${transaction}/offsets`, { group: groups[i], offsets })
        await broker.call('POST', `/v1/transactions/${transaction}/commit?wait=30s`)
      }),
    )
    for (const group of groups)
      expect(await broker.call('GET', `/v1/groups/${group}/offsets`)).toMatchObject({ offsets })
  })
})
