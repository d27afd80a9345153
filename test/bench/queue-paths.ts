// Queue benchmarks: receiving records and acknowledging them durably.

import { scratchFolder } from '../support/broker-process.ts'
import { type BenchWorld, brokersOf, makeTopic, type Row, store } from './bench-world.ts'
import { compare, deliveriesOf, type Measured, medianOf } from './comparison.ts'
import { recordCountOf } from '../../src/core/record/index.ts'
import { request } from './load.ts'
import { BATCH_TYPE, batchOf, RAW_BYTES, rawPost } from './payloads.ts'
import { ParkedPolls } from './parked-polls.ts'
import { QueueReceivers } from './queue-load.ts'
import { cpuSeconds, cpuSecondsOfAll, rssBytes, startBroker } from './servers.ts'

const RECORDS_PER_S = 30_000
const RECEIVERS = 8
const LIMIT = 100
const BATCH_BYTES = 1_000_000
/** Records to store per second of measurement. This exceeds the rate at which the queue can deliver them. */
const STORED_PER_S = 250_000
/** Time allowed for JIT compilation and garbage collection, which continue after the work has ended. */
const SETTLE_MS = 30_000
const IDLE_S = 20

export async function queues(world: BenchWorld): Promise<Row[]> {
  const posts = await makeTopic(world)
  const [post] = await compare(world, [
    { name: 'post', server: world.broker, connections: 1, requests: [rawPost(`/v1/topics/${posts}/records`)] },
  ])
  const many = await received(world, RECEIVERS, LIMIT)
  const single = await received(world, 1, 1)
  const common = { recordsPerRequest: 1, payloadBytes: RAW_BYTES }
  return [
    {
      path: `queue: receive and ack, synced, ${RECEIVERS} receivers × ${LIMIT}`,
      measured: many,
      ...common,
      against: '30 000/s',
      ratio: many.requestsPerSecond / RECORDS_PER_S,
      target: 1,
    },
    {
      path: 'queue: receive and ack, synced, 1 receiver × 1',
      measured: single,
      ...common,
      against: 'single posts',
      ratio: single.requestsPerSecond / post.requestsPerSecond,
      target: 0.4,
    },
  ]
}

async function received(world: BenchWorld, receivers: number, limit: number): Promise<Measured> {
  const topic = await makeTopic(world)
  const path = `/v1/topics/${topic}/queues/q`
  const { warmSeconds, seconds, rounds } = world.pace
  const loads: QueueReceivers[] = []
  const slices: Measured[][] = []
  for (const broker of brokersOf(world)) {
    await broker.call('PUT', path)
    loads.push(await QueueReceivers.open(broker.port, path, receivers, limit))
    slices.push([])
  }
  for (let round = -1; round < rounds; round++) {
    const length = round < 0 ? warmSeconds : seconds
    await fill(world, topic, length * STORED_PER_S)
    for (const [i, broker] of brokersOf(world).entries()) {
      const cpu = cpuSeconds(broker.pid)
      const taken = await loads[i].measure(length)
      if (round >= 0) slices[i].push(deliveriesOf(taken.count, taken.seconds, cpuSeconds(broker.pid) - cpu))
    }
  }
  for (const load of loads) load.close()
  const [measured, beside] = slices.map(medianOf)
  return beside === undefined ? measured : { ...measured, beside }
}

async function fill(world: BenchWorld, topic: string, records: number): Promise<void> {
  const batch = batchOf(BATCH_BYTES, RAW_BYTES)
  const each = recordCountOf(batch, 0)
  for (let stored = 0; stored < records; stored += each) {
    await store(world, `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_TYPE)
  }
}

// --- Idle queues ---

/** Measures the cost of idle queues, first without receivers and then with one waiting receiver each. */
export async function idleQueues(short: boolean): Promise<string[]> {
  const count = short ? 100 : 1_000
  const scratch = scratchFolder('bench')
  const broker = await startBroker(scratch.folder)
  try {
    await broker.call('PUT', '/v1/topics/quiet', { partitions: 1 })
    const without = await idleShare(broker.pid)
    const before = rssBytes(broker.pid)
    for (let i = 0; i < count; i++) await broker.call('PUT', `/v1/topics/quiet/queues/q${i}`)
    const unused = await idleShare(broker.pid)
    const pollOf = (i: number): Uint8Array => request('POST', `/v1/topics/quiet/queues/q${i}/receive?wait=60s`)
    const polls = await ParkedPolls.open(broker.port, pollOf, count)
    const waited = await idleShare(broker.pid)
    const kilobytes = (rssBytes(broker.pid) - before) / count / 1_000
    polls.close()
    return [
      `${count} queues: idle ${unused} of a core (without queues: ${without}; target ≤ 1 %); with one waiting receiver each: ${waited}, ` +
        `${kilobytes.toFixed(1)} KB per queue`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function idleShare(pid: number): Promise<string> {
  await Bun.sleep(SETTLE_MS)
  const cpu = cpuSecondsOfAll(pid)
  await Bun.sleep(IDLE_S * 1_000)
  return `${(((cpuSecondsOfAll(pid) - cpu) / IDLE_S) * 100).toFixed(1)} %`
}
