// Push benchmarks: one subscriber reading a long log, compared with a plain socket that sends equivalent frames;
// fan-out to many subscribers, compared with `server.publish`; and delivery latency. Records are produced over HTTP.

import {
  type BenchContext,
  createBenchTopic,
  type BenchResultRow,
  postToAllBrokers,
  trimTopic,
  measuredBrokers,
} from './bench-world.ts'
import { toDeliveryMeasurement, type BenchMeasurement, medianMeasurement, inRoundOrder } from './comparison.ts'
import { percentile } from './load.ts'
import { ThrottledProducer, CountingSubscribers } from './push-load.ts'
import { JSON_CONTENT_TYPE } from './payloads.ts'
import { cpuSeconds, MetricsSnapshot, type BenchServer } from './servers.ts'

const RECORD_BYTES = 100
/** Number of messages in flight, high enough that neither the producer nor the subscribers wait. */
const MESSAGES_IN_FLIGHT = 32
const LOG_RECORDS = 400_000
const RATE_PER_S = 1_000
/**
 * Allowed push latency beyond the acknowledgement latency. The acknowledgement is sent when the sync completes, so it
 * stands in for the sync time.
 */
const BARE_FRAME_BYTES = 256 * 1024
const CAUGHT_UP = '"caughtUp":true}'
/** Number of warm-up rounds to discard. Each read is short, so the first ones run code that is not yet compiled. */
const WARM_ROUNDS = 16

export async function benchPush(world: BenchContext): Promise<BenchResultRow[]> {
  const rows = [...(await oneSubscriber(world))]
  for (const count of [200, 1_000]) {
    for (const records of [1, 10, 100]) rows.push(...(await manySubscribers(world, count, records)))
  }
  rows.push(await latency(world))
  return rows
}

function recordsText(count: number): string {
  const value = 'v'.repeat(RECORD_BYTES)
  return Array.from(
    { length: count },
    (_, i) =>
      `{"partition":0,"offset":${1_000_000 + i},"timestamp":1795370131099,"appendedAt":1795370131100,"value":"${value}"}`,
  ).join()
}

function frameOf(count: number): string {
  return `{"op":"records","sub":"s","topic":"bench-1","records":[${recordsText(count)}],"cursor":"cwereb4owrvnf764tikj_0.1000000.0","caughtUp":true}`
}

function bodyOf(count: number): string {
  return JSON.stringify(Array.from({ length: count }, () => ({ value: 'v'.repeat(RECORD_BYTES) })))
}

async function setBaselineFrame(world: BenchContext, body: string): Promise<void> {
  await fetch(`http://127.0.0.1:${world.floors.port}/pushed`, { method: 'PUT', body })
}

// --- One subscriber ---

async function oneSubscriber(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world)
  const body = bodyOf(1_000)
  for (let i = 0; i < LOG_RECORDS / 1_000; i++)
    await postToAllBrokers(world, `/v1/topics/${topic}/records`, body, JSON_CONTENT_TYPE)
  const perFrame = Math.round(BARE_FRAME_BYTES / recordsText(1).length)
  await setBaselineFrame(world, frameOf(perFrame))
  const bare: BenchMeasurement[] = []
  const made: BenchMeasurement[] = []
  const naru: BenchMeasurement[] = []
  const other: BenchMeasurement[] = []
  let logBytes = 0
  for (let round = -WARM_ROUNDS; round < world.pace.rounds; round++) {
    const hello = { op: 'subscribe', id: 's', topics: [topic] }
    const whole = (server: BenchServer) =>
      measureSubscriberRead(server, '/v1/ws', hello, (_, chunk) => chunk.includes(CAUGHT_UP, -CAUGHT_UP.length))
    for (const [i, server] of inRoundOrder(measuredBrokers(world), round)) {
      const log = await whole(server)
      if (i === 0) logBytes = log.bytes
      if (round >= 0) (i === 0 ? naru : other).push(log.measured)
    }
    const poured = await measureSubscriberRead(world.floors, '/ws', { op: 'pour' }, (bytes) => bytes >= logBytes)
    const pouredAnew = await measureSubscriberRead(
      world.floors,
      '/ws',
      { op: 'pour-made' },
      (bytes) => bytes >= logBytes,
    )
    if (round < 0) continue
    bare.push(poured.measured)
    made.push(pouredAnew.measured)
  }
  const common = { recordsPerRequest: 1, payloadBytes: recordsText(1).length }
  const [floor, anew, path] = [medianMeasurement(bare), medianMeasurement(made), medianMeasurement(naru)]
  if (other.length > 0) path.beside = medianMeasurement(other)
  return [
    { path: 'push to 1 subscriber: baseline, constant 256 KiB frame', measured: floor, ...common },
    { path: 'push to 1 subscriber: baseline, decoded frames', measured: anew, ...common },
    {
      path: 'push to 1 subscriber from a long log',
      measured: path,
      ...common,
      against: 'decoded',
      ratio: path.requestsPerSecond / anew.requestsPerSecond,
      note: `${(path.requestsPerSecond / floor.requestsPerSecond).toFixed(2)} of the constant-frame baseline`,
    },
  ]
}

/** Measures how fast the server sends a subscriber as many bytes as the log contains. */
async function measureSubscriberRead(
  server: BenchServer,
  path: string,
  hello: object,
  isEnd: (bytes: number, chunk: Buffer) => boolean,
): Promise<{ measured: BenchMeasurement; bytes: number }> {
  const cpuBefore = cpuSeconds(server.pid)
  const startedAt = performance.now()
  const subscriber = await CountingSubscribers.open({ port: server.port, path, hello, count: 1, countsRecords: false })
  const bytes = await new Promise<number>((resolve) => {
    subscriber.onBytes = (so, chunk) => isEnd(so, chunk) && resolve(so)
  })
  const seconds = (performance.now() - startedAt) / 1_000
  const measured = toDeliveryMeasurement(LOG_RECORDS, seconds, cpuSeconds(server.pid) - cpuBefore)
  subscriber.close()
  return { measured, bytes }
}

// --- Many subscribers ---

async function manySubscribers(world: BenchContext, count: number, records: number): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world)
  await setBaselineFrame(world, frameOf(records))
  const hello = { op: 'subscribe', id: 's', topics: [topic], from: 'latest' }
  const sides = [
    { server: world.floors as BenchServer, path: '/ws', produce: '/publish' },
    { server: world.broker as BenchServer, path: '/v1/ws', produce: `/v1/topics/${topic}/records` },
  ]
  const slices: BenchMeasurement[][] = [[], []]
  const open: { subscribers: CountingSubscribers; producer: ThrottledProducer }[] = []
  for (const { server, path, produce } of sides) {
    const subscribers = await CountingSubscribers.open({ port: server.port, path, hello, count })
    const body = bodyOf(records)
    const producer = await ThrottledProducer.open(server.port, produce, body, records, MESSAGES_IN_FLIGHT, subscribers)
    await producer.run(world.pace.warmSeconds)
    open.push({ subscribers, producer })
  }
  for (let round = 0; round < world.pace.rounds; round++) {
    for (const [i, { server }] of sides.entries()) {
      const cpuBefore = cpuSeconds(server.pid)
      const run = await open[i].producer.run(world.pace.seconds)
      slices[i].push(toDeliveryMeasurement(run.records * count, run.seconds, cpuSeconds(server.pid) - cpuBefore))
    }
    await trimTopic(world, topic)
  }
  for (const { subscribers, producer } of open) {
    subscribers.close()
    producer.close()
  }
  const [floor, path] = [medianMeasurement(slices[0]), medianMeasurement(slices[1])]
  const common = { recordsPerRequest: 1, payloadBytes: recordsText(1).length }
  return [
    { path: `push to ${count} subscribers, ${records} per message: server.publish`, measured: floor, ...common },
    {
      path: `push to ${count} subscribers, ${records} per message`,
      measured: path,
      ...common,
      against: 'server.publish',
      ratio: path.requestsPerSecond / floor.requestsPerSecond,
    },
  ]
}

// --- Latency ---

async function latency(world: BenchContext): Promise<BenchResultRow> {
  const topic = await createBenchTopic(world)
  const { broker } = world
  const hello = { op: 'subscribe', id: 's', topics: [topic], from: 'latest' }
  const subscriber = await CountingSubscribers.open({ port: broker.port, path: '/v1/ws', hello, count: 1 })
  const sentAt: number[] = []
  const latencies: number[] = []
  const acknowledged: number[] = []
  subscriber.onRecords = () => {
    const now = performance.now()
    while (latencies.length < subscriber.records) latencies.push(now - sentAt[latencies.length])
  }
  const total = Math.max(1_000, RATE_PER_S * world.pace.seconds * world.pace.rounds)
  const before = await MetricsSnapshot.scrape(broker)
  const body = bodyOf(1)
  const headers = { 'content-type': 'application/json' }
  const startedAt = performance.now()
  const replies: Promise<unknown>[] = []
  while (sentAt.length < total) {
    const due = Math.min(total, Math.floor(((performance.now() - startedAt) / 1_000) * RATE_PER_S))
    while (sentAt.length < due) {
      const sentAtMs = performance.now()
      sentAt.push(sentAtMs)
      const reply = fetch(`${broker.url}/v1/topics/${topic}/records`, { method: 'POST', body, headers })
      replies.push(
        reply.then((response) => {
          acknowledged.push(performance.now() - sentAtMs)
          return response.arrayBuffer()
        }),
      )
    }
    await Bun.sleep(1)
  }
  await Promise.all(replies)
  await subscriber.waitForDelivery(total)
  const after = await MetricsSnapshot.scrape(broker)
  subscriber.close()
  const [sorted, acks] = [latencies, acknowledged].map((all) => new Float64Array(all.slice(all.length / 10)).sort())
  const syncMs = MetricsSnapshot.quantileBetween('naru_log_sync_seconds', 0.99, before, after) * 1_000
  const p99 = percentile(sorted, 0.99)
  const ackMs = percentile(acks, 0.99)
  return {
    path: `produce-to-push latency, ${RATE_PER_S} records/s`,
    measured: { ...toDeliveryMeasurement(total, total / RATE_PER_S, Number.NaN), p50: percentile(sorted, 0.5), p99 },
    recordsPerRequest: 1,
    payloadBytes: RECORD_BYTES,
    note:
      `the push p99 exceeds the acknowledgement p99 of ${ackMs.toFixed(2)} ms by ${(p99 - ackMs).toFixed(2)} ms; ` +
      `sync p99 is at most ${syncMs.toFixed(2)} ms (bucket bound), and a record waits for the sync in progress and then its own`,
  }
}
