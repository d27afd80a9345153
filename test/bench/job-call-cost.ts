// Measures the broker's CPU time for each call of `JobQueue` on a new queue and after many finished jobs, before and after
// a restart. Each queue has its own broker. They make the same calls in turns, so that both are equally warm and meet the
// same noise. The finished jobs have ids, but only those of the measured calls have results.
//
//   scripts/build && bun test/bench/job-call-cost.ts [FINISHED_JOBS]

import { readdirSync, readFileSync } from 'node:fs'
import { JobQueue } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const FINISHED_JOBS = Number(process.argv[2] ?? 3_000_000)
const CALLS = 100
const WARMING_ROUNDS = 2
const MEASURED_ROUNDS = 3
const JOBS_PER_REQUEST = 1_000
const RATIO_MAX = 2
const OPERATIONS: Record<string, (queue: JobQueue, id: string) => Promise<unknown>> = {
  'add with an id': (queue, id) => queue.add(1, { id }),
  'add a duplicate': (queue, id) => queue.add(1, { id }),
  get: (queue, id) => queue.get(id),
  'get an unknown id': (queue, id) => queue.get(`${id}?`),
  list: (queue) => queue.list({ state: 'waiting', limit: 10 }),
  retry: (queue, id) => queue.retry(id),
  cancel: (queue, id) => queue.cancel(id),
  'cancel an unknown id': (queue, id) => queue.cancel(`${id}?`),
  result: (queue, id) => queue.result(id).catch(() => {}),
}

await using cleanup = new AsyncDisposableStack()
const folders = ['new', 'old'].map(
  (name) => cleanup.adopt(createScratchFolder(`job-call-cost-${name}`), ({ remove }) => remove()).folder,
)
const startBrokers = (): Promise<BrokerProcess[]> => Promise.all(folders.map((data) => BrokerProcess.start({ data })))
let brokers = await startBrokers()
const killBrokers = async (): Promise<void> => {
  await Promise.all(brokers.map((broker) => broker.kill()))
}
cleanup.defer(killBrokers)

function cpuMicroseconds({ pid }: BrokerProcess): number {
  const tasks = `/proc/${pid}/task`
  return readdirSync(tasks).reduce(
    (sum, id) => sum + parseInt(readFileSync(`${tasks}/${id}/schedstat`, 'utf8')) / 1000,
    0,
  )
}

/** Prints the CPU microseconds of each call, as the median of the rounds. */
async function measure(title: string): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const queues = brokers.map(({ url }) => stack.use(new JobQueue('mail', { brokers: url })))
  for (const queue of queues) await queue.configure({ results: 'mail.results' })
  const costs = new Map<string, number[][]>()
  for (let round = -WARMING_ROUNDS; round < MEASURED_ROUNDS; round++) {
    const prefix = crypto.randomUUID()
    for (const [name, call] of Object.entries(OPERATIONS))
      for (const [side, broker] of brokers.entries()) {
        const before = cpuMicroseconds(broker)
        for (let i = 0; i < CALLS; i++) await call(queues[side], `${prefix}-${i}`)
        if (round >= 0) costs.getOrInsert(name, [[], []])[side].push((cpuMicroseconds(broker) - before) / CALLS)
      }
  }
  const rows = Array.from(costs, ([call, sides]) => {
    const [fresh, old] = sides.map((rounds) => Math.round(rounds.sort((a, b) => a - b)[MEASURED_ROUNDS >> 1]))
    if (old > RATIO_MAX * fresh) process.exitCode = 1
    return { call, 'new queue': fresh, 'after finished jobs': old, ratio: (old / fresh).toFixed(2) }
  })
  console.log(title)
  console.table(rows)
}

for (const broker of brokers) await broker.call('PUT', '/v1/queues/mail', { results: null, progress: null })
for (let at = 0; at < FINISHED_JOBS; at += JOBS_PER_REQUEST) {
  const records = Array.from({ length: JOBS_PER_REQUEST }, (_, i) => ({
    value: 1,
    headers: { 'job-id': `old-${at + i}` },
  }))
  await brokers[1].call('POST', '/v1/queues/mail/jobs?format=record&randomIds=true', { records })
  await brokers[1].call('POST', `/v1/queues/mail/receive?ack=now&limit=${JOBS_PER_REQUEST}`)
}
console.log(`Finished ${FINISHED_JOBS} jobs in ${Math.round(performance.now() / 1000)} s`)
await measure('Before a restart')
await killBrokers()
brokers = await startBrokers()
await measure('After a restart')
