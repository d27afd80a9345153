// Measures a queue with many failed jobs, and fair queues, on one partition.
//
//   bun test/bench/queue-bad-day.ts [fair] [sqs] [failures] [failover] [keep] [--jobs 1000000] [--per-nack 1]
//     [--beside FILE] [--bullmq NPM_PREFIX]
//
// `failover` runs `failures` on three brokers. `keep` measures jobs during sparse cleaning, also on three brokers.
// `--beside` compares plain and fair queues with another executable. `--bullmq`
// needs `redis-server` in the path, and the `bullmq` package under the prefix.

import assert from 'node:assert'
import { parseArgs } from 'node:util'
import type { Queue } from '../../openapi/client/types.gen.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { measureBullMqFailures } from './bullmq-bad-day.ts'
import { BrokerProbe } from './probe.ts'
import { processCpuSeconds, rssBytes } from './servers.ts'
import { isSegmentPath } from '../../src/core/storage/log/index.ts'

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    jobs: { type: 'string', default: '1000000' },
    'per-nack': { type: 'string', default: '1' },
    beside: { type: 'string' },
    bullmq: { type: 'string' },
  },
})
const JOBS = Number(options.jobs)
const MEASURED_JOBS = Math.min(JOBS, 100_000)
const ROUNDS = 3
const WAIT_MS_MAX = 3_600_000
const RECEIVERS = 8
const CLEANING_LAG_S_MAX = 20

type KeyPattern = (job: number) => number

const KEY_PATTERNS: Record<string, KeyPattern> = {
  '100 keys in rotation': (job) => job % 100,
  '100 keys in bursts of 200': (job) => Math.floor(job / 200) % 100,
  // The share of a key is inversely proportional to its rank.
  '1,000 skewed keys': (job) => Math.floor(1_000 ** (Bun.hash.murmur32v3(String(job)) / 2 ** 32)),
}

interface Job {
  readonly offset: number
  readonly receipt: string
  readonly key?: string
}

interface Rate {
  readonly perS: number
  readonly cpuUs: number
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

async function add(topic: string, count: number, keyOf: KeyPattern = () => 0): Promise<void> {
  for (let at = 0; at < count; at += 1_000)
    await broker.produce(
      topic,
      Array.from({ length: Math.min(1_000, count - at) }, (_, i) => ({ key: `key${keyOf(at + i)}`, value: at + i })),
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

async function measureRate(topic: string, keyOf?: KeyPattern, jobs = MEASURED_JOBS): Promise<Rate> {
  await add(topic, jobs, keyOf)
  const [startMs, startCpu] = [performance.now(), processCpuSeconds(broker.pid)]
  const count = await work(topic, 100)
  return {
    perS: (count * 1_000) / (performance.now() - startMs),
    cpuUs: ((processCpuSeconds(broker.pid) - startCpu) * 1e6) / count,
  }
}

/** Runs the variants in turn after a warm-up, and prints their medians relative to the first variant. */
async function compare(variants: Record<string, () => Promise<Rate>>): Promise<void> {
  const results = Object.entries(variants).map(([label, measure]) => ({ label, measure, rates: [] as Rate[] }))
  for (let round = 0; round <= ROUNDS; round++) for (const { measure, rates } of results) rates.push(await measure())
  const median = (rates: Rate[], field: keyof Rate): number =>
    rates
      .slice(1)
      .map((rate) => rate[field])
      .sort((a, b) => a - b)[ROUNDS >> 1]
  for (const { label, rates } of results) {
    const perS = median(rates, 'perS')
    const ratio = (perS / median(results[0].rates, 'perS')).toFixed(2)
    console.log(
      `${label}: ${Math.round(perS)} jobs/s (${ratio}), ${median(rates, 'cpuUs').toFixed(1)} µs of broker CPU per job`,
    )
  }
}

/** Compares the queue of `topic` with an empty queue on a broker of its own, which does not share the heap. */
async function compareWithOtherBroker(topic: string, label: string, binary?: string): Promise<void> {
  const own = broker
  const other = await BrokerProcess.start({ data: `${folder}/beside-${topic}`, binary })
  const measureOn = (target: BrokerProcess) => (): Promise<Rate> => {
    broker = target
    return measureRate(topic)
  }
  try {
    broker = other
    await create(topic, {})
    await compare({ [label]: measureOn(other), [`good jobs in the ${topic} queue`]: measureOn(own) })
  } finally {
    broker = own
    await other.kill()
  }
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

async function failJobs(): Promise<void> {
  const startMs = performance.now()
  await add('failing', 3 * JOBS)
  await work('failing', 3 * Math.max(10, Number(options['per-nack'])), failTwoThirds)
  console.log(`${JSON.stringify((await describe('failing')).jobs)} after ${secondsSince(startMs)}`)
  // Dead records are copied in offset order, and one cannot be discarded before its copy is stored.
  await add('failing', 1)
  const last = await receiveNext('failing')
  await settle('failing', 'nack', last, { dead: true })
  const records = [{ partition: 0, offset: last[0].offset }]
  await pollUntilTrue(Date.now() + WAIT_MS_MAX, () =>
    broker.call('POST', `${pathOf('failing')}/discard`, { records }).then(() => true),
  )
  console.log(`all dead jobs were copied after ${secondsSince(startMs)}`)
}

async function receiveNext(topic: string): Promise<Job[]> {
  let jobs: Job[] = []
  await pollUntilTrue(Date.now() + WAIT_MS_MAX, async () => (jobs = await receive(topic, 1)).length > 0)
  return jobs
}

async function measureRecovery(label: string, replaceBroker: () => Promise<BrokerProcess>): Promise<void> {
  await add('failing', 1)
  const killedAtMs = performance.now()
  await broker.kill()
  broker = await replaceBroker()
  const first = await receiveNext('failing')
  console.log(`first delivery after a ${label}: ${secondsSince(killedAtMs)}`)
  await settle('failing', 'ack', first)
}

async function measureRerun(): Promise<void> {
  for (const action of ['redrive', 'retry']) await measureBulkOperation(action)
  const runs = new Uint8Array(3 * JOBS)
  const count = await work('failing', 1_000, (jobs) => {
    for (const { offset } of jobs) runs[offset]++
    return settle('failing', 'ack', jobs)
  })
  assert(
    count === 2 * JOBS && runs.every((times, offset) => times === Math.sign(offset % 3)),
    `${count} jobs ran again`,
  )
  console.log(`each of ${count} jobs ran once more`)
}

const readMetrics = async ({ url }: BrokerProcess): Promise<string> => (await fetch(`${url}/metrics`)).text()

async function measureFailures(): Promise<void> {
  await create('failing', { backoffMs: [86_400_000] })
  await failJobs()
  await compareWithOtherBroker('failing', 'empty queue')
  const probe = new BrokerProbe(folder, WAIT_MS_MAX)
  await measureRecovery('restart', () =>
    BrokerProcess.start({ data: `${folder}/current`, readyMs: WAIT_MS_MAX, environment: probe.environment }),
  )
  const heap = await probe.readHeapBytes()
  console.log(
    `memory of the whole broker: ${Math.round(heap / 1e6)} MB of heap (${Math.round(heap / 2 / JOBS)} bytes per job), ` +
      `${Math.round(rssBytes(broker.pid) / 1e6)} MB resident`,
  )
  await measureRerun()
}

async function measureFailover(cluster: FailoverCluster): Promise<void> {
  const brokers = cluster.up.map((id) => cluster.broker(id))
  broker = brokers[0]
  await create('plain', {})
  await create('failing', { backoffMs: [86_400_000] })
  // Only its coordinator has metrics for a queue.
  await pollUntilTrue(Date.now() + WAIT_MS_MAX, async () => {
    for (broker of brokers) if (/^naru_queue_.*topic="failing"/m.test(await readMetrics(broker))) return true
    return false
  })
  await failJobs()
  await measureRecovery('failover', async () => brokers.find((other) => other !== broker)!)
  await measureRerun()
}

/**
 * Adds and runs jobs of 1 KB, of which one in a thousand dies. The first round warms up. With `keep`, every replica must
 * end with less than it received in the last `CLEANING_LAG_S_MAX`, which allows for the intervals of planning and cleaning.
 */
async function measureCleaning(cluster: FailoverCluster): Promise<void> {
  broker = cluster.broker(1)
  const records = Array.from({ length: 500 }, () => ({ value: crypto.getRandomValues(new Uint8Array(750)).toBase64() }))
  const cpuSeconds = (): number => cluster.up.reduce((sum, id) => sum + processCpuSeconds(cluster.broker(id).pid), 0)
  const handle = async (jobs: Job[]): Promise<void> => {
    const { good = [], bad } = Object.groupBy(jobs, ({ offset }) => (offset % 1_000 === 0 ? 'bad' : 'good'))
    await Promise.all([settle('kept', 'ack', good), bad && settle('kept', 'nack', bad, { dead: true })])
  }
  await create('kept', {})
  let total = 0
  for (const [keep, seconds] of [
    ['recent', 6],
    ['recent', 10],
    ['unfinished', 50],
    ['recent', 10],
  ] as const) {
    await broker.call('POST', '/v1/topics/kept/trim', { partition: 0, beforeOffset: total })
    await broker.call('PATCH', '/v1/topics/kept', { config: { keep, segmentBytes: 16 << 20 } })
    const [startMs, startCpu, before] = [performance.now(), cpuSeconds(), total]
    while (performance.now() - startMs < seconds * 1_000) {
      await Promise.all(Array.from({ length: RECEIVERS }, () => broker.produce('kept', records)))
      total += await work('kept', 100, handle)
    }
    const perS = Math.round(((total - before) * 1_000) / (performance.now() - startMs))
    const cpuUs = ((cpuSeconds() - startCpu) * 1e6) / (total - before)
    console.log(`keep: ${keep}: ${perS} jobs/s, ${cpuUs.toFixed(1)} µs of broker CPU per job`)
    if (keep === 'recent') continue
    const { topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/kept')
    const lagsS = cluster.up.map(
      (node) => storedBytes(`${cluster.folder}/${node}`, topicId) / records[0].value.length / perS,
    )
    console.log(
      `the replicas still have the jobs of ${lagsS.map((lagS) => lagS.toFixed(1)).join(', ')} of ${seconds} s`,
    )
    assert(
      lagsS.every((lagS) => lagS > 0 && lagS < CLEANING_LAG_S_MAX),
      'cleaning did not keep up',
    )
  }
}

function storedBytes(data: string, topicId: string): number {
  const paths = [...new Bun.Glob('**').scanSync({ cwd: data, absolute: true })]
  return paths
    .filter((path) => path.includes(topicId) && isSegmentPath(path))
    .reduce((sum, path) => sum + Bun.file(path).size, 0)
}

async function measureSqsInFlight(): Promise<void> {
  const call = async <Reply>(action: string, parameters: object): Promise<Reply> => {
    const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
    return (await (
      await fetch(broker.url, { method: 'POST', headers, body: JSON.stringify(parameters) })
    ).json()) as Reply
  }
  const { QueueUrl } = await call<{ QueueUrl: string }>('CreateQueue', { QueueName: 'sqs' })
  const sent = Math.min(JOBS, limits.QUEUE_LEASED_MAX + 1_000)
  const Entries = Array.from({ length: 10 }, (_, i) => ({ Id: String(i), MessageBody: 'task' }))
  let [left, inFlight] = [sent, 0]
  const run = async (): Promise<void> => {
    while ((left -= Entries.length) >= 0) await call('SendMessageBatch', { QueueUrl, Entries })
    for (;;) {
      const request = { QueueUrl, MaxNumberOfMessages: 10, VisibilityTimeout: 3_600 }
      const { Messages = [] } = await call<{ Messages?: unknown[] }>('ReceiveMessage', request)
      if (Messages.length === 0) return
      inFlight += Messages.length
    }
  }
  await Promise.all(Array.from({ length: RECEIVERS }, run))
  console.log(`SQS: ${inFlight} of ${sent} messages are in flight`)
}

async function measureBulkOperation(action: string): Promise<void> {
  await describe('plain')
  const startMs = performance.now()
  const running = broker.cli('queue', action, 'failing', 'q')
  const waitsMs: number[] = []
  while ((await Promise.race([running, Bun.sleep(5)])) === undefined) {
    const sentAtMs = performance.now()
    await describe('plain')
    waitsMs.push(Math.round(performance.now() - sentAtMs))
  }
  waitsMs.sort((a, b) => b - a)
  const { out, err } = await running
  console.log(
    `${(out + err).trim()} in ${secondsSince(startMs)}; other requests: p99 ${waitsMs[Math.floor(waitsMs.length / 100)]} ms, slowest ${waitsMs[0]} ms`,
  )
}

/** Compares two queues with a daily limit per key, one of which has 30,000 keys that wait for it. */
async function measureThrottledKeys(): Promise<void> {
  for (const topic of ['free', 'throttled']) await create(topic, { fair: true, ratePerKeyPerS: 1 / 86_400 })
  await add('throttled', 60_000, (job) => job % 30_000)
  await work('throttled', 100)
  let key = 30_000
  const measureOn = (topic: string) => (): Promise<Rate> => measureRate(topic, () => key++, 15_000)
  await compare({ 'no key waits': measureOn('free'), '30,000 keys wait': measureOn('throttled') })
}

async function measureFairness(): Promise<void> {
  await create('fair', { fair: true })
  const own = broker
  const other =
    options.beside === undefined
      ? null
      : await BrokerProcess.start({ data: `${folder}/beside-fair`, binary: options.beside })
  const measureOn = (target: BrokerProcess, topic: string, keyOf?: KeyPattern) => (): Promise<Rate> => {
    broker = target
    return measureRate(topic, keyOf)
  }
  const variants: Record<string, () => Promise<Rate>> = { plain: measureOn(own, 'plain') }
  for (const [name, keyOf] of Object.entries(KEY_PATTERNS)) {
    variants[`fair, ${name}`] = measureOn(own, 'fair', keyOf)
    if (other !== null) variants[`fair, ${name}, other executable`] = measureOn(other, 'fair', keyOf)
  }
  try {
    broker = other ?? own
    await create('fair', { fair: true })
    await compare(variants)
  } finally {
    broker = own
    await other?.kill()
  }
  await measureThrottledKeys()
  await add('fair', JOBS)
  for (const key of ['unread', 'read']) {
    await broker.produce('fair', [{ key, value: 0 }])
    const startMs = performance.now()
    while ((await receive('fair', 1))[0].key !== key);
    console.log(`a quiet key behind ${JOBS} ${key} jobs: ${secondsSince(startMs)}`)
  }
}

try {
  await create('plain', {})
  if (options.beside !== undefined) await compareWithOtherBroker('plain', 'other executable', options.beside)
  if (positionals.includes('failures')) await measureFailures()
  if (positionals.includes('fair')) await measureFairness()
  if (positionals.includes('sqs')) await measureSqsInFlight()
  await broker.kill()
  if (positionals.includes('failover')) await FailoverCluster.run(3, measureFailover)
  if (positionals.includes('keep')) await FailoverCluster.run(3, measureCleaning)
  if (options.bullmq !== undefined) await measureBullMqFailures(options.bullmq, folder, JOBS)
} finally {
  await broker.kill()
  remove()
}
