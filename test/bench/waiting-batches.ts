// Compares two executables: the rate of a plain queue, and the broker's CPU time while 3,000 final jobs wait for their batches.
//
//   scripts/build && bun test/bench/waiting-batches.ts OTHER_EXECUTABLE [SECONDS]

import { resolve } from 'node:path'
import { Worker } from '../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { median } from './runner/results.ts'
import { processCpuSeconds } from './servers.ts'

const BATCHES = 3_000
const JOBS = 20_000
const [WARM_UP_ROUNDS, ROUNDS] = [2, 7]
const seconds = Number(process.argv[3] ?? 30)

async function measureRate(broker: BrokerProcess, topic: string): Promise<number> {
  await broker.setUp('PUT', `/v1/topics/${topic}/queues/q`, {})
  const records = Array.from({ length: JOBS }, (_, value) => ({ value }))
  await broker.setUp('POST', `/v1/topics/${topic}/records`, { records })
  const worker = new Worker({ brokers: broker.url, topic, queue: 'q', concurrency: 100 })
  const startMs = performance.now()
  let left = JOBS
  await worker.run(() => void (--left === 0 && worker.close()))
  return JOBS / ((performance.now() - startMs) / 1_000)
}

/** The jobs of the batches never arrive, as if their queue were far behind. */
async function measureWaiting(broker: BrokerProcess): Promise<number> {
  const address = { topic: 'batches', queue: 'q' }
  await broker.setUp('PUT', '/v1/topics/batches/queues/q', { results: 'results' })
  const records = Array.from({ length: BATCHES }, (_, n) => {
    const batch = { ...address, results: 'results', id: `b${n}`, count: 10, deadlineMs: 86_400_000 }
    return { value: n, headers: { 'naru-job-after': JSON.stringify(batch) } }
  })
  await broker.setUp('POST', '/v1/topics/batches/records', { records })
  const before = processCpuSeconds(broker.pid)
  await using worker = new Worker({ brokers: broker.url, ...address, concurrency: 10 })
  void worker.run(() => Promise.reject(new Error('a final job has run early')))
  await Bun.sleep(seconds * 1_000)
  return processCpuSeconds(broker.pid) - before
}

await using stack = new AsyncDisposableStack()
const brokers: BrokerProcess[] = []
for (const binary of [binaryPath(), resolve(process.argv[2])]) {
  const { folder } = stack.adopt(createScratchFolder('waiting-batches'), ({ remove }) => remove())
  brokers.push(stack.adopt(await BrokerProcess.start({ data: folder, binary }), (one) => one.kill()))
}
const ratios: number[] = []
for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
  const rates: number[] = []
  for (const index of round % 2 === 0 ? [0, 1] : [1, 0])
    rates[index] = await measureRate(brokers[index], `plain${round}`)
  if (round >= 0) ratios.push(rates[0] / rates[1])
}
const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`
console.log(`plain queue: ${median(ratios).toFixed(2)} of the other's rate (${range})`)
const [own, other] = [await measureWaiting(brokers[0]), await measureWaiting(brokers[1])]
console.log(
  `${BATCHES} waiting batches for ${seconds} s: ${own.toFixed(2)} s of CPU time against ${other.toFixed(2)} s, ` +
    `a ratio of ${(own / other).toFixed(2)}`,
)
