// Measures the broker's CPU time for each call of `JobQueue`: on a new queue, after many finished jobs, and after a restart.
// The finished jobs have ids, but only the last thousands have results.
//
//   scripts/build && bun test/bench/job-call-cost.ts [FINISHED_JOBS]

import { readdirSync, readFileSync } from 'node:fs'
import { JobQueue } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const FINISHED_JOBS = Number(process.argv[2] ?? 3_000_000)
const CALLS = 300
const JOBS_PER_REQUEST = 1_000

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('job-call-cost'), ({ remove }) => remove())
let broker = await BrokerProcess.start({ data: folder })
cleanup.defer(() => broker.kill())

function cpuMicroseconds(): number {
  const tasks = `/proc/${broker.pid}/task`
  return readdirSync(tasks).reduce(
    (sum, id) => sum + parseInt(readFileSync(`${tasks}/${id}/schedstat`, 'utf8')) / 1000,
    0,
  )
}

/** Returns the CPU microseconds of each call, as the lowest of a few rounds, because the first ones compile its code. */
async function measure(): Promise<Record<string, number>> {
  await using queue = new JobQueue('mail', { brokers: broker.url })
  await queue.configure({ results: 'mail.results' })
  const calls: Record<string, (id: string) => Promise<unknown>> = {
    'add with an id': (id) => queue.add(1, { id }),
    'add a duplicate': (id) => queue.add(1, { id }),
    get: (id) => queue.get(id),
    'get an unknown id': (id) => queue.get(`${id}?`),
    list: () => queue.list({ state: 'waiting', limit: 10 }),
    retry: (id) => queue.retry(id),
    cancel: (id) => queue.cancel(id),
    'cancel an unknown id': (id) => queue.cancel(`${id}?`),
    result: (id) => queue.result(id).catch(() => {}),
  }
  const costs: Record<string, number> = {}
  for (let round = 0; round < 3; round++) {
    const prefix = crypto.randomUUID()
    for (const [name, call] of Object.entries(calls)) {
      const before = cpuMicroseconds()
      for (let i = 0; i < CALLS; i++) await call(`${prefix}-${i}`)
      costs[name] = Math.min(costs[name] ?? Infinity, Math.round((cpuMicroseconds() - before) / CALLS))
    }
  }
  return costs
}

const fresh = await measure()
await broker.call('PUT', '/v1/queues/mail', { results: null, progress: null })
for (let at = 0; at < FINISHED_JOBS; at += JOBS_PER_REQUEST) {
  const records = Array.from({ length: JOBS_PER_REQUEST }, (_, i) => ({
    value: 1,
    headers: { 'job-id': `old-${at + i}` },
  }))
  await broker.call('POST', '/v1/queues/mail/jobs?format=record&randomIds=true', { records })
  await broker.call('POST', `/v1/queues/mail/receive?ack=now&limit=${JOBS_PER_REQUEST}`)
}
const old = await measure()
await broker.kill()
broker = await BrokerProcess.start({ data: folder })
console.table({ 'new queue': fresh, 'after finished jobs': old, 'after a restart': await measure() })
