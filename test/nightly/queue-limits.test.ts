// Measures a queue's rate and in-flight limits with ten workers on three brokers, before and after its coordinator is
// killed, and checks that a pause survives a failover.

import { expect, test } from 'bun:test'
import type { Queue } from '../../openapi/client/types.gen.ts'
import { Worker } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

const QUEUE = '/v1/topics/jobs/queues/q'
const LIMITS = { ratePerS: 20, inFlightMax: 6 }
const PERIOD_MS = 10_000
const WAIT_TIMEOUT_MS = 60_000

async function killCoordinator(cluster: ClusterProcesses): Promise<number> {
  const [asked] = cluster.up
  const leader = (await fetch(cluster.urlOf(asked) + QUEUE)).headers.get('naru-leader')
  const coordinator = cluster.up.find((id) => cluster.urlOf(id) === leader) ?? asked
  await cluster.kill(coordinator)
  return coordinator
}

test("across failovers, ten workers stay within 10% of the queue's rate limit, respect its in-flight limit and stop while it is paused", async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const call = <Answer>(method: string, path: string, body?: unknown): Promise<Answer> =>
      cluster.broker(cluster.up[0]).call<Answer>(method, path, body)
    await call('PUT', QUEUE, { ratePerS: LIMITS.ratePerS, leaseMs: 5_000 })
    await call('POST', '/v1/topics/jobs/records', {
      records: Array.from({ length: 10_000 }, (_, value) => ({ value })),
    })
    const startTimes: number[] = []
    let running = 0
    let runningMax = 0
    let jobMs = 20
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const workers = Array.from({ length: 10 }, () => new Worker({ brokers, topic: 'jobs', queue: 'q', concurrency: 2 }))
    const finished = workers.map((worker) =>
      worker.run(async () => {
        startTimes.push(performance.now())
        runningMax = Math.max(runningMax, ++running)
        await Bun.sleep(jobMs)
        running--
      }),
    )
    const countSince = (since: number): number =>
      startTimes.filter((at) => at >= since && at < since + PERIOD_MS).length
    const waitForJobs = (): Promise<void> => {
      const target = startTimes.length + 2 * LIMITS.ratePerS
      return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => startTimes.length >= target)
    }
    const expectRate = async (phase: string): Promise<void> => {
      await waitForJobs()
      const since = performance.now()
      await Bun.sleep(PERIOD_MS)
      const rate = countSince(since) / (PERIOD_MS / 1_000)
      console.log(`${phase}: ${rate} deliveries per second`)
      expect(Math.abs(rate / LIMITS.ratePerS - 1)).toBeLessThan(0.1)
    }
    await expectRate('before the failover')
    const killed = await killCoordinator(cluster)
    await expectRate('after the failover')
    const highest = Math.max(...startTimes.map(countSince)) / (PERIOD_MS / 1_000)
    console.log(`highest rate in any 10 s: ${highest} deliveries per second`)
    expect(highest).toBeLessThan(LIMITS.ratePerS * 1.1)

    // The in-flight limit is set only now, because it would also limit the rate if requests are slow.
    await cluster.startBroker(killed)
    await cluster.settled(3)
    await call('PUT', QUEUE, { inFlightMax: LIMITS.inFlightMax })
    jobMs = 500
    await waitForJobs()
    runningMax = 0
    const killedWhileBusy = await killCoordinator(cluster)
    await waitForJobs()
    await cluster.startBroker(killedWhileBusy)
    await cluster.settled(3)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => runningMax >= LIMITS.inFlightMax)
    await call('POST', `${QUEUE}/pause`)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await call<Queue>('GET', QUEUE)).leased === 0)
    const countAtPause = startTimes.length
    await killCoordinator(cluster)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await call<Queue>('GET', QUEUE)).paused)
    await Bun.sleep(3_000)
    expect(startTimes.length).toBe(countAtPause)
    await call('POST', `${QUEUE}/resume`)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => startTimes.length > countAtPause + 20)
    await Promise.all(workers.map((worker) => worker.close()))
    await Promise.all(finished)
    expect(runningMax).toBe(LIMITS.inFlightMax)
  })
}, 300_000)
