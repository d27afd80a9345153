// Measures a queue with many failed jobs, and fair queues, on one partition of a standalone broker.
//
//   bun test/bench/queue-bad-day.ts [failures] [fair] [--jobs 1000000] [--per-nack 1] [--beside FILE]

import { parseArgs } from 'node:util'
import type { Queue } from '../../openapi/client/types.gen.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { processCpuSeconds, rssBytes } from './servers.ts'

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    jobs: { type: 'string', default: '1000000' },
    'per-nack': { type: 'string', default: '1' },
    beside: { type: 'string' },
  },
})
const JOBS = Number(options.jobs)
const MEASURED_JOBS = Math.min(JOBS, 200_000)
const RECEIVERS = 8

interface Job {
  readonly offset: number
  readonly receipt: string
  readonly key?: string
}

const { folder, remove } = createScratchFolder('queue-bad-day')
let broker = await BrokerProcess.start({ data: `${folder}/current` })

const pathOf = (topic: string): string => `/v1/topics/${topic}/queues/q`
const describe = (topic: string): Promise<Queue> => broker.call('GET', pathOf(topic))
const secondsSince = (startMs: number): string => `${((performance.now() - startMs) / 1_000).toFixed(2)} s`

async function create(topic: string, settings: object): Promise<void> {
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.call('PUT', pathOf(topic), settings)
}

async function add(topic: string, count: number, keys = 1): Promise<void> {
  for (let at = 0; at < count; at += 1_000)
    await broker.produce(
      topic,
      Array.from({ length: Math.min(1_000, count - at) }, (_, i) => ({ key: `key${(at + i) % keys}`, value: at + i })),
    )
}

async function receive(topic: string, limit: number): Promise<Job[]> {
  return (await broker.call<{ records: Job[] }>('POST', `${pathOf(topic)}/receive?limit=${limit}`)).records
}

function settle(topic: string, action: string, jobs: readonly Job[], fields?: object): Promise<unknown> {
  return broker.call('POST', `${pathOf(topic)}/${action}`, { receipts: jobs.map(({ receipt }) => receipt), ...fields })
}

/** Handles jobs until the queue is empty, and returns their number. */
async function work(
  topic: string,
  limit: number,
  handle = (jobs: Job[]) => settle(topic, 'ack', jobs),
): Promise<number> {
  let count = 0
  const run = async (): Promise<void> => {
    for (let jobs = await receive(topic, limit); jobs.length > 0; jobs = await receive(topic, limit)) {
      count += jobs.length
      await handle(jobs)
    }
  }
  await Promise.all(Array.from({ length: RECEIVERS }, run))
  return count
}

async function measureRate(label: string, topic: string, keys = 1): Promise<void> {
  await add(topic, MEASURED_JOBS, keys)
  const [startMs, startCpu] = [performance.now(), processCpuSeconds(broker.pid)]
  const count = await work(topic, 100)
  const cpuUs = ((processCpuSeconds(broker.pid) - startCpu) * 1e6) / count
  console.log(
    `${label}: ${Math.round((count * 1_000) / (performance.now() - startMs))} jobs/s, ${cpuUs.toFixed(1)} µs of broker CPU per job`,
  )
}

async function measurePlain(label: string): Promise<void> {
  await create('plain', {})
  for (const round of ['warm-up', 'round 1', 'round 2']) await measureRate(`${label}, ${round}`, 'plain')
}

/** Of every three jobs, one succeeds, one waits for a retry and one dies. */
function failTwoThirds(jobs: Job[]): Promise<unknown> {
  const size = Number(options['per-nack'])
  const [good, ...failing] = [0, 1, 2].map((rest) => jobs.filter(({ offset }) => offset % 3 === rest))
  const nacks = failing.flatMap((all, isDead) =>
    Array.from({ length: Math.ceil(all.length / size) }, (_, i) =>
      settle('failing', 'nack', all.slice(i * size, (i + 1) * size), {
        reason: 'connection refused',
        dead: isDead === 1,
      }),
    ),
  )
  return Promise.all([settle('failing', 'ack', good), ...nacks])
}

async function measureFailures(): Promise<void> {
  await create('failing', { backoffMs: [86_400_000] })
  await add('failing', 3 * JOBS)
  await work('failing', 3 * Math.max(10, Number(options['per-nack'])), failTwoThirds)
  console.log(JSON.stringify((await describe('failing')).jobs))
  for (const round of [1, 2]) await measureRate(`good jobs behind them, round ${round}`, 'failing')
  await add('failing', 1)
  await broker.kill()
  const killedAtMs = performance.now()
  broker = await BrokerProcess.start({ data: `${folder}/current`, readyMs: 120_000 })
  let first: Job[] = []
  while (first.length === 0) first = await receive('failing', 1).catch(() => Bun.sleep(10).then(() => []))
  console.log(
    `first delivery after a kill: ${secondsSince(killedAtMs)}, ${processCpuSeconds(broker.pid)} s of broker CPU`,
  )
  await settle('failing', 'ack', first)
  const heap = /naru_memory_bytes\{.*"heap".*\} (\d+)/.exec(await (await fetch(`${broker.url}/metrics`)).text())?.[1]
  console.log(
    `memory of the whole broker: ${Math.round(Number(heap) / 1e6)} MB of heap, ${Math.round(rssBytes(broker.pid) / 1e6)} MB resident`,
  )
  for (const action of ['redrive', 'retry']) await measureBulkOperation(action)
  console.log(`${await work('failing', 1_000)} jobs ran again`)
}

async function measureBulkOperation(action: string): Promise<void> {
  const startMs = performance.now()
  const running = broker.cli('queue', action, 'failing', 'q')
  let slowestMs = 0
  while ((await Promise.race([running, Bun.sleep(5)])) === undefined) {
    const sentAtMs = performance.now()
    await describe('plain')
    slowestMs = Math.max(slowestMs, performance.now() - sentAtMs)
  }
  const { out, err } = await running
  console.log(`${(out + err).trim()} in ${secondsSince(startMs)}; slowest other request: ${Math.round(slowestMs)} ms`)
}

async function measureFairness(): Promise<void> {
  await create('fair', { fair: true })
  await measureRate('fair, warm-up', 'fair', 10)
  for (const keys of [1, 100, 10_000]) await measureRate(`fair, ${keys} keys`, 'fair', keys)
  await add('fair', JOBS)
  await broker.produce('fair', [{ key: 'quiet', value: 0 }])
  const startMs = performance.now()
  while ((await receive('fair', 1))[0].key !== 'quiet');
  console.log(`a quiet key behind ${JOBS} unread jobs: ${secondsSince(startMs)}`)
}

try {
  await measurePlain('plain')
  if (positionals.includes('fair')) await measureFairness()
  if (positionals.includes('failures')) await measureFailures()
  if (options.beside !== undefined) {
    await broker.kill()
    broker = await BrokerProcess.start({ data: `${folder}/beside`, binary: options.beside })
    await measurePlain('plain, other executable')
  }
} finally {
  await broker.kill()
  remove()
}
