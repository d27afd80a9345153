// Tests replication between three broker processes. After the leader is killed, the new leader serves all acknowledged
// records, and the restarted broker catches up.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

/** Timeout for waits that have no specified time limit. It is generous so that a slow host does not fail the test. */
const WAIT_TIMEOUT_MS = 90_000

interface PartitionView {
  leader: number | null
  leaderEpoch: number
  isr: number[]
  highWatermark: number | null
}

async function partitionOf(cluster: ClusterProcesses, topic: string): Promise<PartitionView> {
  const asked = cluster.broker(cluster.up[0])
  return (await asked.call<{ partitions: PartitionView[] }>('GET', `/v1/topics/${topic}`)).partitions[0]
}

/** Waits until the partition has a leader and `count` in-sync replicas. */
async function waitForIsr(cluster: ClusterProcesses, topic: string, count: number): Promise<void> {
  let seen: unknown = null
  try {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const partition = await partitionOf(cluster, topic)
      seen = partition
      return partition.leader !== null && partition.isr.length === count
    })
  } catch {
    throw new Error(`${topic} never has ${count} in sync: ${JSON.stringify(seen)}`)
  }
}

async function readAllValues(cluster: ClusterProcesses, topic: string): Promise<string[]> {
  const values: string[] = []
  for (let cursor = ''; ;) {
    const { leader } = await partitionOf(cluster, topic)
    const place = cursor === '' ? 'from=earliest' : `cursor=${encodeURIComponent(cursor)}`
    const read = await cluster.broker(leader!).call<{
      records: { value: string }[]
      cursor: string
      caughtUp: boolean
    }>('GET', `/v1/topics/${topic}/records?${place}&limit=1000`)
    for (const { value } of read.records) values.push(value)
    if (read.caughtUp) return values
    cursor = read.cursor
  }
}

// test/e2e/cluster/cluster-failover.test.ts also kills a leader.
test.skipIf(SKIPS_REPETITIONS)(
  'an in-sync replica takes over and serves every acknowledged record if the leader is killed',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      await cluster.broker(1).setUp('PUT', '/v1/topics/t')
      await waitForIsr(cluster, 't', 3)
      const acked: string[] = []
      let isOver = false
      const produce = async (name: string): Promise<void> => {
        for (let i = 0; !isOver; i++) {
          const value = `${name}-${i}`
          while (!isOver) {
            const { leader } = await partitionOf(cluster, 't').catch(() => ({ leader: null }))
            const answer =
              leader === null || !cluster.up.includes(leader)
                ? null
                : await fetch(`${cluster.urlOf(leader)}/v1/topics/t/records?acks=all`, {
                    method: 'POST',
                    body: value,
                    signal: AbortSignal.timeout(5_000),
                  }).catch(() => null)
            if (answer?.ok !== true) {
              await Bun.sleep(20)
              continue
            }
            acked.push(value)
            break
          }
        }
      }
      const producers = ['a', 'b', 'c', 'd'].map(produce)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => acked.length > 200)
      const { leader: first, leaderEpoch } = await partitionOf(cluster, 't')
      await cluster.kill(first!)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
        const { leader } = await partitionOf(cluster, 't')
        return leader !== null && leader !== first
      })
      const ackedBefore = acked.length
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => acked.length > ackedBefore + 200)
      await cluster.startBroker(first!)
      await waitForIsr(cluster, 't', 3)
      isOver = true
      await Promise.all(producers)
      const after = await partitionOf(cluster, 't')
      expect(after.leaderEpoch).toBeGreaterThan(leaderEpoch)
      const read = await readAllValues(cluster, 't')
      const there = new Set(read)
      expect(acked.filter((value) => !there.has(value))).toEqual([])
      // Kill the new leader too, and check that the remaining replicas, including the restarted one, still serve every
      // record.
      const others = cluster.up.filter((id) => id !== first)
      const leaderNow = (await partitionOf(cluster, 't')).leader!
      if (leaderNow !== first) {
        await cluster.kill(others.find((id) => id === leaderNow)!)
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
          const { leader, highWatermark } = await partitionOf(cluster, 't')
          return leader !== null && leader !== leaderNow && highWatermark !== null
        })
        const again = new Set(await readAllValues(cluster, 't'))
        expect(acked.filter((value) => !again.has(value))).toEqual([])
      }
    }),
)

test('an existing topic gains replicas with its replication factor, and raising minInSyncReplicas takes effect immediately', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/old', { replicationFactor: 1, config: { minInSyncReplicas: 1 } })
    const produce = async (value: string): Promise<number> => {
      const init = { method: 'POST', body: value, signal: AbortSignal.timeout(10_000) }
      return (await fetch(`${cluster.urlOf(cluster.up[0])}/v1/topics/old/records`, init)).status
    }
    for (let i = 0; i < 20; i++) expect(await produce(`before-${i}`)).toBe(200)
    expect((await partitionOf(cluster, 'old')).isr).toHaveLength(1)
    await cluster.broker(1).call('PATCH', '/v1/topics/old', { replicationFactor: 3 })
    await waitForIsr(cluster, 'old', 3)
    const { leader } = await partitionOf(cluster, 'old')
    const gone = cluster.up.find((id) => id !== leader)!
    await cluster.kill(gone)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster, 'old')).isr.length === 2)
    expect(await produce('with-two')).toBe(200)
    await cluster.broker(leader!).call('PATCH', '/v1/topics/old', { config: { minInSyncReplicas: 3 } })
    expect(await produce('too-few')).toBe(503)
    await cluster.broker(leader!).call('PATCH', '/v1/topics/old', { config: { minInSyncReplicas: 2 } })
    expect(await produce('again')).toBe(200)
    const values = await readAllValues(cluster, 'old')
    expect(values).toEqual([...Array.from({ length: 20 }, (_, i) => `before-${i}`), 'with-two', 'again'])
  }))
