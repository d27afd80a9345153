// Tests which replica becomes leader, and how quickly, when one of three broker processes fails.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 20_000
const SESSION_MS = 3_000
/** Extra time allowed on a host that is running other tests. */
const SLACK_MS = 5_000

interface PartitionView {
  partition: number
  leader: number | null
  leaderEpoch: number
  isr: number[]
  elr: number[]
  health: string
}

async function partitionsOf(cluster: FailoverCluster, id: number): Promise<PartitionView[]> {
  return (await cluster.broker(id).call<{ partitions: PartitionView[] }>('GET', '/v1/topics/t')).partitions
}

/**
 * Runs `use` against three brokers and the topic `t`. Its three partitions are replicated on every broker and have
 * different leaders.
 */
async function withReplicatedTopic(
  use: (cluster: FailoverCluster, controller: number) => Promise<void>,
): Promise<void> {
  await FailoverCluster.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/t', { partitions: 3, replicationFactor: 3 })
    const partitions = await partitionsOf(cluster, 1)
    for (const { isr, elr, health } of partitions) {
      expect({ isr: new Set(isr), elr, health }).toEqual({ isr: new Set([1, 2, 3]), elr: [], health: 'ok' })
    }
    expect(new Set(partitions.map(({ leader }) => leader))).toEqual(new Set([1, 2, 3]))
    await use(cluster, await cluster.controller())
  })
}

/**
 * Waits until every partition has a leader and broker `gone` is neither a leader nor in an ISR. Resolves to the elapsed
 * milliseconds.
 */
async function measureFailoverMs(cluster: FailoverCluster, gone: number, asked: number): Promise<number> {
  const fromMs = performance.now()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const partitions = await partitionsOf(cluster, asked)
    return partitions.every(({ leader, isr }) => leader !== null && leader !== gone && !isr.includes(gone))
  })
  return performance.now() - fromMs
}

test('a killed broker is fenced immediately and in-sync replicas take over its partitions', () =>
  withReplicatedTopic(async (cluster, controller) => {
    const before = await partitionsOf(cluster, controller)
    const gone = [1, 2, 3].find((id) => id !== controller)!
    const other = [1, 2, 3].find((id) => id !== controller && id !== gone)!
    await cluster.kill(gone)
    await measureFailoverMs(cluster, gone, other)
    // The controller detected the failure by probing the broker's address, not by session expiry.
    expect(cluster.broker(controller).output).toContain(`"event":"broker-dead","nodeId":${gone}`)
    for (const [i, { leaderEpoch, health }] of (await partitionsOf(cluster, other)).entries()) {
      expect(health).toBe('under-replicated')
      expect(leaderEpoch > before[i].leaderEpoch).toBe(before[i].leader === gone)
    }
  }))

// The test of a deposed leader also pauses a broker.
test.skipIf(SKIPS_REPETITIONS)(
  'a paused broker is fenced when its session expires and leads no partition after it resumes',
  () =>
    withReplicatedTopic(async (cluster, controller) => {
      const held = [1, 2, 3].find((id) => id !== controller)!
      const { pid } = cluster.broker(held)
      const pausedAtMs = performance.now()
      process.kill(pid, 'SIGSTOP')
      try {
        const tookMs = await measureFailoverMs(cluster, held, controller)
        expect(performance.now() - pausedAtMs).toBeGreaterThan(1_000)
        expectWithinTimeLimit(tookMs, SESSION_MS + SLACK_MS)
      } finally {
        process.kill(pid, 'SIGCONT')
      }
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
        const views = await partitionsOf(cluster, held)
        return views.every(({ leader }) => leader !== held)
      })
    }),
)

test('a killed controller is fenced by the newly elected controller', () =>
  withReplicatedTopic(async (cluster, controller) => {
    const other = [1, 2, 3].find((id) => id !== controller)!
    await cluster.kill(controller)
    expectWithinTimeLimit(await measureFailoverMs(cluster, controller, other), SESSION_MS + SLACK_MS)
  }))

test('a deposed leader that resumes from a pause never acknowledges a write that is then lost', () =>
  withReplicatedTopic(async (cluster, controller) => {
    const held = [1, 2, 3].find((id) => id !== controller)!
    const led = (await partitionsOf(cluster, controller)).find(({ leader }) => leader === held)!
    const path = `/v1/topics/t/partitions/${led.partition}/records`
    const { pid } = cluster.broker(held)
    process.kill(pid, 'SIGSTOP')
    const acknowledged: string[] = []
    try {
      await measureFailoverMs(cluster, held, controller)
      // The kernel queues these requests for the paused process, so they are the first input that it sees when it
      // resumes.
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
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { isr } = (await partitionsOf(cluster, controller))[led.partition]
      return isr.length === 3
    })
    const read = await fetch(`${cluster.urlOf(controller)}${path}?from=0&limit=1000`)
    const { records } = (await read.json()) as { records: { value: string }[] }
    const stored = records.map(({ value }) => value)
    for (const value of acknowledged) expect(stored).toContain(value)
  }))
