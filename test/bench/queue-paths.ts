// Queue benchmarks: receiving records, and acknowledging or failing them durably.

import { type BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import {
  type BenchContext,
  measuredBrokers,
  createBenchTopic,
  type BenchResultRow,
  postToAllBrokers,
} from './bench-world.ts'
import {
  compareVariants,
  toDeliveryMeasurement,
  type BenchMeasurement,
  medianMeasurement,
  inRoundOrder,
} from './comparison.ts'
import { recordCountOf } from '../../src/core/storage/record/index.ts'
import { encodeHttpRequest } from './load.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, RAW_RECORD_BYTES, encodeRawProduceRequest } from './payloads.ts'
import { PendingLongPolls } from './parked-polls.ts'
import { QueueReceivers } from './queue-load.ts'
import { cpuSeconds, processCpuSeconds, rssBytes, startBroker } from './servers.ts'

const RECORDS_PER_S = 30_000
const RECEIVERS = 8
const RECEIVE_LIMIT = 100
const BATCH_BYTES = 1_000_000
const FAILING_BATCH_BYTES = 20_000
/** Records to store per second of measurement. This exceeds the rate at which the queue can deliver them. */
const STORED_PER_S = 250_000
/** Time allowed for JIT compilation and garbage collection, which continue after the work has ended. */
const SETTLE_MS = 30_000
const IDLE_S = 20

export async function benchQueues(world: BenchContext): Promise<BenchResultRow[]> {
  const posts = await createBenchTopic(world)
  const [post] = await compareVariants(world, [
    {
      name: 'post',
      server: world.broker,
      connections: 1,
      requests: [encodeRawProduceRequest(`/v1/topics/${posts}/records`)],
    },
  ])
  const many = await measureReceiveAndAck(world, RECEIVERS, RECEIVE_LIMIT)
  const single = await measureReceiveAndAck(world, 1, 1)
  const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
  return [
    {
      path: `queue: receive and ack, synced, ${RECEIVERS} receivers × ${RECEIVE_LIMIT}`,
      measured: many,
      ...common,
      against: '30 000/s',
      ratio: many.requestsPerSecond / RECORDS_PER_S,
    },
    {
      path: 'queue: receive and ack, synced, 1 receiver × 1',
      measured: single,
      ...common,
      against: 'single posts',
      ratio: single.requestsPerSecond / post.requestsPerSecond,
    },
  ]
}

/** Measures jobs that fail with a stack trace, one per request as a worker sends them, and in batches. */
export async function benchFailingJobs(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  for (const [receivers, limit] of [
    [32, 1],
    [RECEIVERS, RECEIVE_LIMIT],
  ]) {
    const measured = await measureReceiveAndAck(world, receivers, limit, true)
    rows.push({
      path: `queue: receive and nack, synced, ${receivers} receivers × ${limit}`,
      measured,
      recordsPerRequest: 1,
      payloadBytes: RAW_RECORD_BYTES,
      against: '30 000/s',
      ratio: measured.requestsPerSecond / RECORDS_PER_S,
      note: 'target: 0.8 of 0.2.0 (--beside), which is sent no stack',
    })
  }
  return rows
}

/** Returns the fields of a nack, with a stack of about 1 KiB unless the broker is too old to accept one. */
function failureFor(broker: BrokerProcess, path: string): Promise<object> {
  const reason = 'the mail server timed out'
  const failure = {
    reason,
    detail: `Error: ${reason}${'\n    at sendMail (/srv/app/src/mail/send.ts:120:17)'.repeat(20)}`,
  }
  return broker.call('POST', `${path}/nack`, { receipts: [], ...failure }).then(
    () => failure,
    () => ({ reason }),
  )
}

async function measureReceiveAndAck(
  world: BenchContext,
  receivers: number,
  limit: number,
  fails = false,
): Promise<BenchMeasurement> {
  const topic = await createBenchTopic(world)
  const path = `/v1/topics/${topic}/queues/q`
  const { warmSeconds, seconds, rounds } = world.pace
  const loads: QueueReceivers[] = []
  const slices: BenchMeasurement[][] = []
  for (const broker of measuredBrokers(world)) {
    await broker.call('PUT', path, fails ? { attemptsMax: 0, backoffMs: [0] } : undefined)
    const failure = fails ? await failureFor(broker, path) : undefined
    loads.push(await QueueReceivers.open(broker.port, path, receivers, limit, failure))
    slices.push([])
  }
  for (let round = -1; round < rounds; round++) {
    const length = round < 0 ? warmSeconds : seconds
    // Failed records are delivered again, so they need no refill. Each redelivery reads a batch, which is kept small.
    if (!fails) await fill(world, topic, length * STORED_PER_S)
    else if (round < 0) await fill(world, topic, 2 * receivers * limit, FAILING_BATCH_BYTES)
    for (const [i, broker] of inRoundOrder(measuredBrokers(world), round)) {
      const cpu = cpuSeconds(broker.pid)
      const taken = await loads[i].measure(length)
      if (round >= 0) slices[i].push(toDeliveryMeasurement(taken.count, taken.seconds, cpuSeconds(broker.pid) - cpu))
    }
  }
  for (const load of loads) load.close()
  const [measured, beside] = slices.map(medianMeasurement)
  return beside === undefined ? measured : { ...measured, beside }
}

async function fill(world: BenchContext, topic: string, records: number, batchBytes = BATCH_BYTES): Promise<void> {
  const batch = buildBatchOfSize(batchBytes, RAW_RECORD_BYTES)
  const each = recordCountOf(batch, 0)
  for (let stored = 0; stored < records; stored += each) {
    await postToAllBrokers(world, `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)
  }
}

// --- Idle queues ---

/** Measures the cost of idle queues, first without receivers and then with one waiting receiver each. */
export async function benchIdleQueues(short: boolean): Promise<string[]> {
  const count = short ? 100 : 1_000
  const scratch = createScratchFolder('bench')
  const broker = await startBroker(scratch.folder)
  try {
    await broker.call('PUT', '/v1/topics/quiet', { partitions: 1 })
    const without = await measureIdleCpu(broker.pid)
    const before = rssBytes(broker.pid)
    for (let i = 0; i < count; i++) await broker.call('PUT', `/v1/topics/quiet/queues/q${i}`)
    const unused = await measureIdleCpu(broker.pid)
    const pollOf = (i: number): Uint8Array =>
      encodeHttpRequest('POST', `/v1/topics/quiet/queues/q${i}/receive?wait=60s`)
    const polls = await PendingLongPolls.open(broker.port, pollOf, count)
    const waited = await measureIdleCpu(broker.pid)
    const kilobytes = (rssBytes(broker.pid) - before) / count / 1_000
    polls.close()
    return [
      `${count} queues: idle ${unused} of a core (without queues: ${without}); with one waiting receiver each: ${waited}, ` +
        `${kilobytes.toFixed(1)} KB per queue`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function measureIdleCpu(pid: number): Promise<string> {
  await Bun.sleep(SETTLE_MS)
  const cpu = processCpuSeconds(pid)
  await Bun.sleep(IDLE_S * 1_000)
  return `${(((processCpuSeconds(pid) - cpu) / IDLE_S) * 100).toFixed(1)} %`
}
