// Compares a queue that pushes with a bare `fetch` loop of the same concurrency. Both senders run on the server's core,
// and post to an endpoint in this process.

import { join } from 'node:path'
import { recordCountOf } from '../../src/core/storage/record/index.ts'
import { type BenchContext, type BenchResultRow, createBenchTopic } from './bench-world.ts'
import { type BenchMeasurement, medianMeasurement, toDeliveryMeasurement } from './comparison.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, RAW_RECORD_BYTES } from './payloads.ts'
import { cpuSeconds, pinToCore, SERVER_CORE } from './servers.ts'

const CONCURRENCIES = [8, 64]
/** Records to store per second of measurement. This exceeds the rate at which the queue can push them. */
const STORED_PER_S = 100_000
const BATCH_BYTES = 100_000

export async function benchQueuePush(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  for (const concurrency of CONCURRENCIES) rows.push(await compareWithFetchLoop(world, concurrency))
  return rows
}

async function compareWithFetchLoop({ broker, pace }: BenchContext, concurrency: number): Promise<BenchResultRow> {
  let requestCount = 0
  await using endpoint = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: async (request) => {
      await request.arrayBuffer()
      requestCount++
      return new Response(null, { status: 204 })
    },
  })
  const url = endpoint.url.href
  const script = join(import.meta.dir, 'fetch-loop.ts')
  await using loop = Bun.spawn([process.execPath, script, url, String(concurrency), String(RAW_RECORD_BYTES)], {
    stdin: 'pipe',
    stdout: 'pipe',
  })
  pinToCore(loop, SERVER_CORE)
  const loopOutput = loop.stdout.getReader()

  const topic = await createBenchTopic({ broker, beside: null })
  const queue = `/v1/topics/${topic}/queues/q`
  await broker.call('PUT', queue, { push: { url, concurrency } })
  await broker.call('POST', `${queue}/pause`)
  const batch = buildBatchOfSize(BATCH_BYTES, RAW_RECORD_BYTES)
  const recordsNeeded = (pace.warmSeconds + pace.seconds * pace.rounds) * STORED_PER_S
  for (let stored = 0; stored < recordsNeeded; stored += recordCountOf(batch, 0)) {
    const init = { method: 'POST', body: Buffer.from(batch), headers: BATCH_CONTENT_TYPE, proxy: '' }
    const response = await fetch(`${broker.url}/v1/topics/${topic}/partitions/0/batches`, init)
    if (!response.ok) throw new Error(`storing records failed: ${await response.text()}`)
  }

  const measure = async (pid: number, run: () => Promise<unknown>): Promise<BenchMeasurement> => {
    const [countBefore, cpuBefore, startMs] = [requestCount, cpuSeconds(pid), performance.now()]
    await run()
    const seconds = (performance.now() - startMs) / 1_000
    return toDeliveryMeasurement(requestCount - countBefore, seconds, cpuSeconds(pid) - cpuBefore)
  }
  const pushSlices: BenchMeasurement[] = []
  const fetchSlices: BenchMeasurement[] = []
  for (let round = -1; round < pace.rounds; round++) {
    const seconds = round < 0 ? pace.warmSeconds : pace.seconds
    await broker.call('POST', `${queue}/resume`)
    const pushed = await measure(broker.pid, () => Bun.sleep(seconds * 1_000))
    await broker.call('POST', `${queue}/pause`)
    const fetched = await measure(loop.pid, async () => {
      await loop.stdin.write(`${seconds}\n`)
      await loop.stdin.flush()
      await loopOutput.read()
    })
    if (round < 0) continue
    pushSlices.push(pushed)
    fetchSlices.push(fetched)
  }
  await broker.call('DELETE', `/v1/topics/${topic}`)
  const [measured, baseline] = [pushSlices, fetchSlices].map(medianMeasurement)
  return {
    path: `queue: push to a URL, synced, concurrency ${concurrency}`,
    measured,
    recordsPerRequest: 1,
    payloadBytes: RAW_RECORD_BYTES,
    against: 'fetch loop',
    ratio: measured.requestsPerSecond / baseline.requestsPerSecond,
    note: `fetch loop: ${Math.round(baseline.requestsPerSecond)}/s, ${baseline.cpuMicros.toFixed(0)} µs of CPU each`,
  }
}
