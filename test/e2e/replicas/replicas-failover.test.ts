// Three compiled brokers at feature level 2 that lose one: who leads instead, and how soon.

import { expect, test } from 'bun:test'
import { until } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const TEST_MS = 60_000
const WITHIN_MS = 20_000
const SESSION_MS = 3_000
/** What a machine that is busy with other tests may add. */
const BUSY_MS = 5_000

interface PartitionView {
  partition: number
  leader: number | null
  leaderEpoch: number
  isr: number[]
  elr: number[]
  health: string
}

async function partitionsOf(cluster: ClusterProcesses, id: number): Promise<PartitionView[]> {
  return (await cluster.broker(id).call<{ partitions: PartitionView[] }>('GET', '/v1/topics/t')).partitions
}

/** At level 2, with the topic `t`: three partitions, each on every broker, each led by another. */
async function replicated(use: (cluster: ClusterProcesses, controller: number) => Promise<void>): Promise<void> {
  await ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).call('PUT', '/v1/topics/t', { partitions: 3, replicationFactor: 3 })
    const partitions = await partitionsOf(cluster, 1)
    for (const { isr, elr, health } of partitions) {
      expect({ isr: new Set(isr), elr, health }).toEqual({ isr: new Set([1, 2, 3]), elr: [], health: 'ok' })
    }
    expect(new Set(partitions.map(({ leader }) => leader))).toEqual(new Set([1, 2, 3]))
    await use(cluster, await cluster.controller())
  })
}

/** Resolves to how long it took until no partition counts on the broker any more and each has a leader. */
async function replacedWithin(cluster: ClusterProcesses, gone: number, asked: number): Promise<number> {
  const fromMs = performance.now()
  await until(Date.now() + WITHIN_MS, async () => {
    const partitions = await partitionsOf(cluster, asked)
    return partitions.every(({ leader, isr }) => leader !== null && leader !== gone && !isr.includes(gone))
  })
  return performance.now() - fromMs
}

test(
  'a broker that is killed is fenced at once, and the next in sync leads what it led',
  () =>
    replicated(async (cluster, controller) => {
      const before = await partitionsOf(cluster, controller)
      const gone = [1, 2, 3].find((id) => id !== controller)!
      const other = [1, 2, 3].find((id) => id !== controller && id !== gone)!
      await cluster.kill(gone)
      await replacedWithin(cluster, gone, other)
      // It was found by its address, and not by the end of its session.
      expect(cluster.broker(controller).output).toContain(`"event":"broker-dead","nodeId":${gone}`)
      for (const [i, { leaderEpoch, health }] of (await partitionsOf(cluster, other)).entries()) {
        expect(health).toBe('under-replicated')
        expect(leaderEpoch > before[i].leaderEpoch).toBe(before[i].leader === gone)
      }
    }),
  TEST_MS,
)

test(
  'a broker that is held up is fenced when its session is over, and leads nothing when it goes on',
  () =>
    replicated(async (cluster, controller) => {
      const held = [1, 2, 3].find((id) => id !== controller)!
      const { pid } = cluster.broker(held)
      process.kill(pid, 'SIGSTOP')
      try {
        const tookMs = await replacedWithin(cluster, held, controller)
        expect(tookMs).toBeGreaterThan(1_000)
        expect(tookMs).toBeLessThan(SESSION_MS + BUSY_MS)
      } finally {
        process.kill(pid, 'SIGCONT')
      }
      await until(Date.now() + WITHIN_MS, async () => {
        const views = await partitionsOf(cluster, held)
        return views.every(({ leader }) => leader !== held)
      })
    }),
  TEST_MS,
)

test(
  'the controller that is killed is fenced by the next one',
  () =>
    replicated(async (cluster, controller) => {
      const other = [1, 2, 3].find((id) => id !== controller)!
      await cluster.kill(controller)
      expect(await replacedWithin(cluster, controller, other)).toBeLessThan(SESSION_MS + BUSY_MS)
    }),
  TEST_MS,
)

test(
  'what a leader is asked while it is held up is appended by its successor, or refused: nothing is acknowledged and then lost',
  () =>
    replicated(async (cluster, controller) => {
      const held = [1, 2, 3].find((id) => id !== controller)!
      const led = (await partitionsOf(cluster, controller)).find(({ leader }) => leader === held)!
      const path = `/v1/topics/t/partitions/${led.partition}/records`
      const { pid } = cluster.broker(held)
      process.kill(pid, 'SIGSTOP')
      const acknowledged: string[] = []
      try {
        await replacedWithin(cluster, held, controller)
        // The kernel takes them for the process that stands still; they are the first it sees when it goes on.
        const asked = Array.from({ length: 20 }, async (_, i) => {
          const value = `late ${i}`
          const url = `${cluster.urlOf(held)}${path}?acks=1`
          const answer = await fetch(url, { method: 'POST', body: value, proxy: '' }).catch(() => null)
          if (answer?.ok === true) acknowledged.push(value)
        })
        await Bun.sleep(0)
        process.kill(pid, 'SIGCONT')
        await Promise.all(asked)
      } finally {
        process.kill(pid, 'SIGCONT')
      }
      await until(Date.now() + WITHIN_MS, async () => {
        const { isr } = (await partitionsOf(cluster, controller))[led.partition]
        return isr.length === 3
      })
      const read = await fetch(`${cluster.urlOf(controller)}${path}?from=0&limit=1000`)
      const { records } = (await read.json()) as { records: { value: string }[] }
      const stored = records.map(({ value }) => value)
      for (const value of acknowledged) expect(stored).toContain(value)
    }),
  TEST_MS,
)
