// On three brokers that are killed in turn, every job with one attempt starts exactly once, because its worker stays alive.
// NARU_SCALE multiplies the numbers of jobs and kills.

import { expect, test } from 'bun:test'
import { Producer, Worker } from '../../src/client/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'

const SCALE = Number(process.env.NARU_SCALE ?? 1)
const [JOBS, KILLS] = [10_000 * SCALE, 10 * SCALE]
const ADDRESS = { topic: 'once', queue: 'q' }
const QUEUE = '/v1/topics/once/queues/q'
const TIMEOUT_MS = 600_000

test(
  `${JOBS} jobs with one attempt start once through ${KILLS} kills`,
  async () => {
    await using stack = new AsyncDisposableStack()
    const cluster = stack.adopt(await FailoverCluster.start(3), (one) => one.end())
    const urls = [1, 2, 3].map((id) => cluster.urlOf(id))
    await cluster.broker(1).setUp('PUT', QUEUE, { attemptsMax: 1 })
    const producer = stack.use(new Producer<number>({ brokers: urls, onWarning: () => {} }))
    const starts = new Uint8Array(JOBS)
    let startCount = 0
    // Those that do not follow the leader also lose the responses that another broker forwards.
    for (const [index, followLeader] of (['any', 'any', 'none', 'none'] as const).entries()) {
      const brokers = [...urls.slice(index % 3), ...urls.slice(0, index % 3)]
      const options = { brokers, ...ADDRESS, followLeader, concurrency: 4, onWarning: () => {} }
      void stack.use(new Worker<number>(options)).run(({ value }) => {
        starts[value]++
        startCount++
      })
    }
    const share = JOBS / KILLS
    for (let kill = 0; kill < KILLS; kill++) {
      await Promise.all(Array.from({ length: share }, (_, i) => producer.send('once', { value: kill * share + i })))
      await pollUntilTrue(Date.now() + TIMEOUT_MS, () => startCount >= (kill + 0.2) * share)
      const id = 1 + (kill % 3)
      await cluster.kill(id)
      await cluster.startBroker(id)
      await cluster.settled(3)
    }
    await pollUntilTrue(Date.now() + TIMEOUT_MS, async () => {
      const { completed, dead } = await cluster.broker(1).setUp<{ completed: number; dead: number }>('GET', QUEUE)
      return completed + dead >= JOBS
    })
    expect([...starts.entries()].filter(([, count]) => count !== 1)).toEqual([])
  },
  TIMEOUT_MS,
)
