// Runs jobs with default results and idempotency keys past the limits on both, and checks that the queue never stops.
// NARU_JOBS sets the number of jobs, NARU_JOBS_PER_REQUEST how many share an idempotency key, and NARU_BROKERS the
// size of the cluster. A run must pass 90% of the limit on indexed keys, so give a short one a head start with
// NARU_STORED_RESULTS.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../support/cluster.ts'

const JOBS = Number(process.env.NARU_JOBS ?? 10_000_000)
const JOBS_PER_REQUEST = Number(process.env.NARU_JOBS_PER_REQUEST ?? 1)
const STORED_RESULTS = Number(process.env.NARU_STORED_RESULTS ?? 0)
const BROKERS = Number(process.env.NARU_BROKERS ?? 1)
const PRODUCERS = 64
const WORKERS = 8
const QUEUE = '/v1/topics/jobs/queues/q'

test(
  `${JOBS} jobs complete without a rejected request, and the shortened windows are reported`,
  async () => {
    await ClusterProcesses.run(BROKERS, async (cluster) => {
      const broker = cluster.broker(1)
      const body = JSON.stringify({ records: Array.from({ length: JOBS_PER_REQUEST }, (_, value) => ({ value })) })
      const send = async (topic: string, key: number): Promise<void> => {
        const headers = { 'content-type': 'application/json', 'idempotency-key': `k${key}` }
        const response = await fetch(`${broker.url}/v1/topics/${topic}/records`, { method: 'POST', headers, body })
        const text = await response.text()
        if (!response.ok) throw new Error(text)
      }
      await broker.call('PUT', QUEUE, { results: 'results' })
      for (let stored = 0; stored < STORED_RESULTS;) {
        const records = Array.from({ length: 5_000 }, () => ({
          key: `jobs:q:${stored++}`,
          value: { status: 'completed', value: null },
        }))
        await broker.call('POST', '/v1/topics/results/records', { records })
      }
      for (let key = 0; key < 1_100; key++) await send('payments', key)

      const requests = Math.ceil(JOBS / JOBS_PER_REQUEST)
      const startMs = performance.now()
      let sent = 0
      let done = 0
      const produce = async (): Promise<void> => {
        while (sent < requests) await send('jobs', sent++)
      }
      const work = async (): Promise<void> => {
        while (done < JOBS) {
          const { records } = await broker.call('POST', `${QUEUE}/receive?limit=500&wait=1s`)
          if (records.length > 0)
            await broker.call('POST', `${QUEUE}/ack`, { receipts: records.map(({ receipt }) => receipt) })
          done += records.length
        }
      }
      await Promise.all([...Array.from({ length: PRODUCERS }, produce), ...Array.from({ length: WORKERS }, work)])
      console.log(`${done} jobs in ${Math.round((performance.now() - startMs) / 1_000)} s`)

      await send('payments', 0)
      const { topics } = await broker.call('GET', '/v1/topics?stats=true')
      const { jobs, payments, results } = Object.fromEntries(topics.map(({ topic, stats }) => [topic, stats]))
      const { notices } = await broker.call('GET', '/v1/health')
      const { idempotencyRangesPerPartitionMax } = await broker.call('GET', '/v1/limits')
      for (const { what } of notices) console.log(what)
      expect(payments.records).toBe(1_100 * JOBS_PER_REQUEST)
      expect(results.effectiveRetentionMs).toBeGreaterThanOrEqual(60_000)
      expect(notices.map(({ code }) => code)).toContain('limit-near')
      if (requests > idempotencyRangesPerPartitionMax) expect(jobs.effectiveIdempotencyMs).toBeGreaterThan(0)
    })
  },
  5 * 3_600_000,
)
