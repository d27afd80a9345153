// Runs a default producer and a worker for five minutes on three brokers under the `cloud` profile.

import { expect } from 'bun:test'
import { Consumer, Producer, Worker } from '../../src/client/index.ts'
import { PROFILES } from '../support/broker-host.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { testRequiring } from '../support/requirements.ts'

const MINUTE_MS = 60_000
const RECORDS_PER_MINUTE = 500 * 60
const MINUTES = Number(process.env['NARU_MINUTES'] ?? 5)
const RECORDS = MINUTES * RECORDS_PER_MINUTE
const KEYS = 500
/** Consecutive records share a key, so that the queue has to hold some back. */
const RUN_LENGTH = 4

testRequiring('C compiler')(
  'at 500 records a second, latency stays level and a worker processes the records in key order',
  async () => {
    await using cleanups = new AsyncDisposableStack()
    const cluster = await ClusterProcesses.startUnder(PROFILES.cloud, 3)
    cleanups.defer(() => cluster.end())
    await cluster.broker(1).call('PUT', '/v1/topics/jobs', {})
    await cluster.broker(1).call('PUT', '/v1/topics/jobs/queues/work', { order: 'key' })
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const keyOf = (n: number): string => `k${Math.floor(n / RUN_LENGTH) % KEYS}`

    const processed = new Set<number>()
    const worker = new Worker<number>({ brokers, topic: 'jobs', queue: 'work', concurrency: KEYS })
    const working = worker.run(({ value }) => void processed.add(value))
    cleanups.defer(() => worker.close().then(() => working))

    const producer = cleanups.use(new Producer({ brokers }))
    const latencies: Promise<number>[] = []
    const startMs = performance.now()
    for (let n = 0; n < RECORDS; n++) {
      const dueMs = startMs + (n * MINUTE_MS) / RECORDS_PER_MINUTE
      if (dueMs > performance.now()) await Bun.sleep(dueMs - performance.now())
      latencies.push(producer.send('jobs', { key: keyOf(n), value: n }).then(() => performance.now() - dueMs))
    }
    const all = Float64Array.from(await Promise.all(latencies))
    const minutes = Array.from({ length: MINUTES }, (_, minute) => {
      const sorted = all.subarray(minute * RECORDS_PER_MINUTE, (minute + 1) * RECORDS_PER_MINUTE).toSorted()
      const [medianMs, p99Ms] = [0.5, 0.99].map((share) => Math.round(sorted[Math.floor(sorted.length * share)]))
      return { medianMs, p99Ms }
    })
    console.table(minutes)
    console.log(`${RECORDS - processed.size} jobs were unprocessed when the last record was acknowledged`)

    await pollUntilTrue(Date.now() + MINUTE_MS, async () => processed.size === RECORDS)
    for (const values of Map.groupBy(processed, keyOf).values())
      expect(values).toEqual(values.toSorted((a, b) => a - b))
    expect(minutes.at(-1)!.medianMs / minutes[0].medianMs).toBeLessThan(1.25)
  },
  2 * MINUTES * MINUTE_MS,
)

testRequiring('C compiler')(
  'a handler that takes a second per batch stays within three seconds of a trickle',
  async () => {
    await using cleanups = new AsyncDisposableStack()
    const cluster = await ClusterProcesses.startUnder(PROFILES.cloud, 3)
    cleanups.defer(() => cluster.end())
    await cluster.broker(1).call('PUT', '/v1/topics/t', { partitions: 3 })
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    const readers = (['websocket', 'events', 'poll'] as const)
      .flatMap((transport) => [
        { transport, group: undefined },
        ...(transport === 'events' ? [] : [{ transport, group: transport }]),
      ])
      .map((reader) => ({ ...reader, count: 0, lateMs: 0 }))
    for (const reader of readers) {
      const consumer = cleanups.use(
        new Consumer<number>({ brokers, topics: 't', group: reader.group, transports: [reader.transport] }),
      )
      void consumer.run(async ({ records }) => {
        reader.count += records.length
        reader.lateMs = Math.max(reader.lateMs, ...records.map(({ value }) => Date.now() - value))
        await Bun.sleep(1_000)
      })
      await consumer.opened
    }
    // A new group waits for further members before it assigns partitions.
    await Bun.sleep(4_000)
    for (let i = 0; i < 300; i++)
      await Promise.all([cluster.broker(1).produce('t', [{ value: Date.now() }]), Bun.sleep(50)])
    await pollUntilTrue(Date.now() + MINUTE_MS, () => readers.every(({ count }) => count === 300))
    console.table(readers)
    expect(readers.filter(({ lateMs }) => lateMs > 3_000)).toEqual([])
  },
  2 * MINUTE_MS,
)
