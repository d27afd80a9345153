// Tests failover after a transaction is committed but only half of its partitions have their markers. Either the
// coordinator or a partition leader is killed. Its successor must finish the commit, so that all records become
// readable and no partition stays blocked.
//
// While one broker is down, partitions that require three in-sync replicas cannot accept a marker, but the others can.
// This lets the test prolong the interval between the commit decision and the last marker.

import { expect, test } from 'bun:test'
import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const NODES = [1, 2, 3]
const PARTITIONS = 4
const WAIT_TIMEOUT_MS = 90_000

interface Topic {
  readonly partitions: readonly { readonly partition: number; readonly leader: number | null; readonly isr: number[] }[]
}

/**
 * Produces one record. Leadership returns to a broker a few seconds after its restart, and a request can be rejected
 * without effect during that move. Only such a rejection is retried.
 */
async function produce(broker: BrokerProcess, path: string, value: number): Promise<void> {
  const deadline = Date.now() + WAIT_TIMEOUT_MS
  for (;;) {
    try {
      await broker.call('POST', path, { value })
      return
    } catch (error) {
      if (!/"code":"no-leader","outcome":"none"/.test(String(error)) || Date.now() > deadline) throw error
      await Bun.sleep(50)
    }
  }
}

test('a committed transaction completes if its coordinator or a partition leader is killed before the last marker', async () => {
  await ClusterProcesses.run(NODES.length, async (cluster) => {
    const anyone = () => cluster.broker(cluster.up[0])
    const topicOf = (topic: string): Promise<Topic> => anyone().call<Topic>('GET', `/v1/topics/${topic}`)
    const inSync = (topic: string, count: number): Promise<void> =>
      pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
        const { partitions } = await topicOf(topic)
        return partitions.every(({ isr, leader }) => isr.length === count && cluster.up.includes(leader ?? 0))
      })
    const valuesIn = async (topic: string): Promise<number[]> => {
      const answer = await fetch(`${anyone().url}/v1/topics/${topic}/records`)
      expect(answer.status).toBe(200)
      const { records } = (await answer.json()) as { records: { value: number }[] }
      return records.map(({ value }) => value).sort((a, b) => a - b)
    }
    const becomes = (topic: string, values: readonly number[]): Promise<void> =>
      pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => Bun.deepEquals(await valuesIn(topic), values))

    const body = (minInSyncReplicas: number) => ({ partitions: PARTITIONS, config: { minInSyncReplicas } })
    await anyone().call('PUT', '/v1/topics/told', body(2))
    await anyone().call('PUT', '/v1/topics/waits', body(3))
    let committed: number[] = []
    for (const lost of ['coordinator', 'leader'] as const) {
      for (const topic of ['told', 'waits']) await inSync(topic, NODES.length)
      const before = committed
      const { transaction } = await anyone().call<{ transaction: string }>('POST', '/v1/transactions', {
        timeoutMs: 900_000,
      })
      await inSync('__transactions', NODES.length)
      for (let partition = 0; partition < PARTITIONS; partition++) {
        const value = before.length + partition
        for (const topic of ['told', 'waits']) {
          const path = `/v1/topics/${topic}/partitions/${partition}/records?transaction=${transaction}`
          await produce(anyone(), path, value)
        }
        committed = [...committed, value]
      }
      const coordinator = (await topicOf('__transactions')).partitions[Number.parseInt(transaction, 10)].leader!
      const others = NODES.filter((id) => id !== coordinator)
      const [victim, away] = lost === 'coordinator' ? [coordinator, others[0]] : others

      await cluster.kill(away)
      for (const topic of ['__transactions', 'told', 'waits']) await inSync(topic, 2)
      const end = `/v1/transactions/${transaction}/commit`
      expect(await anyone().call('POST', `${end}?wait=0ms`)).toMatchObject({ state: 'committed', visible: false })
      await becomes('told', committed)
      // A read of both topics returns part of the transaction and reports the blocked partitions. If the stopped broker
      // led a partition, its new leader may have a high watermark below the transaction, so not every partition need be
      // reported.
      const { partitions } = await anyone().call<{ partitions: { topic: string; heldBy?: string }[] }>(
        'GET',
        '/v1/records?topics=told,waits',
      )
      const held = partitions.filter(({ heldBy }) => heldBy === 'transaction')
      expect(new Set(held.map(({ topic }) => topic))).toEqual(new Set(['waits']))
      await cluster.kill(victim)
      await cluster.startBroker(away)
      await inSync('told', 2)
      // A new leader appears in the metadata before it knows the high watermark.
      await becomes('told', committed)
      expect([await valuesIn('told'), await valuesIn('waits')]).toEqual([committed, before])
      await cluster.startBroker(victim)
      await becomes('waits', committed)
      // Repeating the commit succeeds on the current coordinator.
      expect(await anyone().call('POST', end)).toMatchObject({ state: 'committed', visible: true })
    }
  })
})
