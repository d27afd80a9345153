// Runs jobs with default results and idempotency keys past the limits on both, and checks that the queue never stops.
// NARU_JOBS sets the number of jobs, NARU_JOBS_PER_REQUEST how many share an idempotency key, and NARU_BROKERS the
// size of the cluster. A run must pass 90% of the limit on indexed keys, so it needs at least four million jobs.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../support/cluster.ts'

const JOBS = Number(process.env.NARU_JOBS ?? 10_000_000)
const JOBS_PER_REQUEST = Number(process.env.NARU_JOBS_PER_REQUEST ?? 1)
const BROKERS = Number(process.env.NARU_BROKERS ?? 1)
const PRODUCERS = Math.max(4, Math.ceil(64 / JOBS_PER_REQUEST))
const WORKERS = 8
/** A result is kept for at least a minute, so one partition holds the results of at most 60,000 jobs a second. */
const JOBS_PER_MS_MAX = 55
/** A longer backlog would let the workers exceed that rate. */
const BACKLOG_JOBS_MAX = 50_000
const QUEUE = '/v1/topics/jobs/queues/q'

test(
  `${JOBS} jobs complete without a rejected request, and the shortened windows are reported`,
  async () => {
    await ClusterProcesses.run(BROKERS, async (cluster) => {
      const broker = cluster.broker(1)
      const jobsBody = JSON.stringify({ records: Array.from({ length: JOBS_PER_REQUEST }, (_, value) => ({ value })) })
      const send = async (topic: string, key: number): Promise<void> => {
        const headers = { 'content-type': 'application/json', 'idempotency-key': `k${key}` }
        const body = topic === 'jobs' ? jobsBody : '{"value":1}'
        const response = await fetch(`${broker.url}/v1/topics/${topic}/records`, { method: 'POST', headers, body })
        const text = await response.text()
        if (!response.ok) throw new Error(text)
      }
      await broker.call('PUT', QUEUE, { results: 'results' })
      for (let key = 0; key < 1_100; key++) await send('payments', key)

      const requests = Math.ceil(JOBS / JOBS_PER_REQUEST)
      const startMs = performance.now()
      let nextSendMs = startMs
      let sent = 0
      let done = 0
      const produce = async (): Promise<void> => {
        while (sent < requests) {
          const nowMs = performance.now()
          if (nowMs < nextSendMs || sent * JOBS_PER_REQUEST - done > BACKLOG_JOBS_MAX) {
            await Bun.sleep(20)
            continue
          }
          nextSendMs = Math.max(nextSendMs, nowMs - 1_000) + JOBS_PER_REQUEST / JOBS_PER_MS_MAX
          await send('jobs', sent++)
        }
      }
      const work = async (): Promise<void> => {
        while (done < JOBS) {
          const { records } = await broker.call('POST', `${QUEUE}/receive?limit=1000&wait=1s`)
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
      const { notices = [] } = await broker.call('GET', '/v1/health')
      const { idempotencyRangesPerPartitionMax } = await broker.call('GET', '/v1/limits')
      for (const { what } of notices) console.log(what)
      expect(payments.records).toBe(1_100)
      expect(results.effectiveRetentionMs).toBeGreaterThanOrEqual(60_000)
      expect(notices.map(({ code }) => code)).toContain('limit-near')
      if (requests > idempotencyRangesPerPartitionMax) expect(jobs.effectiveIdempotencyMs).toBeGreaterThan(0)
    })
  },
  5 * 3_600_000,
)
