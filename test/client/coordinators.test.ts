// Tests a consumer group on a three-broker cluster, with each consumer starting at a different broker. A WebSocket
// connects to the group coordinator, and reconnects to the new coordinator if that broker is killed.

import { expect, test } from 'bun:test'
import { Consumer, Producer, type Transport } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { repetitions } from '../support/repetitions.ts'
import { FaultyProxy, isBatchesRequest } from './faulty-proxy.ts'

const WAIT_TIMEOUT_MS = 90_000
const PARTITIONS = 6

interface Topic {
  readonly partitions: readonly { leader: number | null; isr: number[]; replicas: number[] }[]
}

async function waitForReplication(cluster: ClusterProcesses, topic: string): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { partitions } = await cluster.broker(cluster.up[0]).call<Topic>('GET', `/v1/topics/${topic}`)
    return partitions.every(({ leader, isr }) => leader !== null && isr.length === cluster.up.length)
  })
}

test.each(repetitions([['websocket'], ['poll']] as [Transport][]))(
  'a group of three consumers over %s receives every record across a coordinator failover',
  (transport) =>
    ClusterProcesses.run(3, async (cluster) => {
      await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: PARTITIONS })
      await waitForReplication(cluster, 't')
      const urls = [1, 2, 3].map((id) => cluster.urlOf(id))
      const producer = new Producer({ brokers: urls, lingerMs: 1 })
      let sent = 0
      const send = async (count: number): Promise<void> => {
        for (const end = sent + count; sent < end; sent++) {
          await producer.add('t', { partition: sent % PARTITIONS, value: sent })
        }
        await producer.flush()
      }
      const seen = new Set<number>()
      const usedTransports = new Set<Transport | null>()
      const consumers = urls.map((first, i) => {
        const brokers = [first, ...urls.filter((url) => url !== first)]
        return new Consumer({
          brokers,
          topics: 't',
          group: 'g',
          member: `m${i}`,
          transports: [transport],
          sessionMs: 6_000,
        })
      })
      const running = consumers.map(async (consumer) => {
        for await (const { value } of consumer) {
          seen.add(value as number)
          usedTransports.add(consumer.transport)
        }
      })
      await send(300)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => seen.size === sent)
      await waitForReplication(cluster, '__groups')
      const { partitions } = await cluster.broker(1).call<Topic>('GET', '/v1/topics/__groups')
      const leaders = new Set(partitions.map(({ leader }) => leader))
      expect(leaders.size).toBe(3)
      // Kill and restart two brokers in turn, because the test does not know which one coordinates the group.
      for (const dead of [2, 3]) {
        await cluster.kill(dead)
        await send(60)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => seen.size === sent)
        await cluster.startBroker(dead)
        await waitForReplication(cluster, 't')
        await waitForReplication(cluster, '__groups')
      }
      await send(60)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => seen.size === sent).catch(() => {})
      expect(seen.size).toBe(sent)
      expect([...usedTransports]).toEqual([transport])
      for (const consumer of consumers) void consumer.close()
      await Promise.all(running)
      const { members } = await cluster.broker(1).call<{ members: unknown[] }>('GET', '/v1/groups/g')
      expect(members).toEqual([])
      await producer.close()
    }),
)

test('a producer sends batches directly to the leader of each partition', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: PARTITIONS })
    await waitForReplication(cluster, 't')
    // Once all replicas are in sync, leadership moves to the first replica of each partition and stays there.
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { partitions } = await cluster.broker(1).call<Topic>('GET', '/v1/topics/t')
      return partitions.every(({ leader, replicas }) => leader === replicas[0])
    })
    const first = new FaultyProxy(() => cluster.urlOf(1))
    const batches: string[] = []
    first.fault = (request) => {
      if (isBatchesRequest(request)) batches.push(new URL(request.url).pathname)
      return null
    }
    const producer = new Producer({ brokers: first.url, lingerMs: 0 })
    for (let n = 0; n < 60; n++) await producer.send('t', { partition: n % PARTITIONS, value: n })
    // The topic metadata lists all leaders, so the bootstrap broker receives only batches that were rejected just
    // after a leadership change. Without the metadata, it would receive the first batch of every partition and all
    // batches for the partitions that it leads.
    expect(batches.length).toBeLessThan(15)
    await producer.close()
    const { partitions } = await cluster
      .broker(1)
      .call<{ partitions: { leader: number; leaderUrl: string }[] }>('GET', '/v1/topics/t')
    for (const { leader, leaderUrl } of partitions) expect(leaderUrl).toBe(cluster.urlOf(leader))
    await first.end()
  }))
