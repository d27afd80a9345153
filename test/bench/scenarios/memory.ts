// Measures the resident memory that partitions, waiting polls and delayed records take, each on a new broker.

import { encodeHttpRequest, LoadGenerator } from '../load.ts'
import { PendingLongPolls } from '../parked-polls.ts'
import { JSON_CONTENT_TYPE } from '../payloads.ts'
import { waitFor } from '../runner/processes.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { readMetric, rssBytes, withBroker } from '../servers.ts'

/** The first partitions include one-time allocations for code and the heap. */
const PARTITIONS = { first: 2_000, next: 6_000 }
const POLLS = 5_000
const DELAYED_RECORDS = 10_000_000
const RECORDS_PER_REQUEST = 1_000
const SETTLE_MINUTES = 3
const HOUR_MS = 3_600_000

export async function measureObjectMemory(run: ComparisonRun): Promise<void> {
  await withBroker(run, async (broker) => {
    for (const [pass, count] of Object.entries(PARTITIONS)) {
      const before = rssBytes(broker.pid)
      for (let i = 0; i < count; i += 500) await broker.call('PUT', `/v1/topics/${pass}${i}`, { partitions: 500 })
      run.addFigures('Memory', `A partition, ${pass} ${count}`, { KB: (rssBytes(broker.pid) - before) / count / 1e3 })
    }
  })
  await withBroker(run, async (broker) => {
    await broker.call('PUT', '/v1/topics/t', {})
    const request = encodeHttpRequest('GET', '/v1/topics/t/records?from=latest&wait=60s')
    // The first pass includes one-time allocations for code and buffers.
    for (const pass of ['first', 'second']) {
      const before = rssBytes(broker.pid)
      const polls = await PendingLongPolls.open(broker.port, () => request, POLLS)
      await waitFor('the polls', async () => (await readMetric(broker, 'naru_fetch_waiting')) >= POLLS || null)
      run.addFigures('Memory', `A waiting poll, ${pass} pass`, { KB: (rssBytes(broker.pid) - before) / POLLS / 1e3 })
      await Promise.all([broker.produce('t', [{ value: 0 }]), polls.answered(30_000)])
      polls.close()
    }
  })
}

export function measureDelayedRecordMemory(run: ComparisonRun): Promise<void> {
  const delayed = (id: number): object => ({
    value: { reminder: id },
    delayMs: HOUR_MS + ((id * 7_919_003) % (720 * HOUR_MS)),
  })
  const requests = Array.from({ length: 64 }, (_, request) => {
    const records = Array.from({ length: RECORDS_PER_REQUEST }, (_, i) => delayed(request * RECORDS_PER_REQUEST + i))
    return encodeHttpRequest('POST', '/v1/topics/t/records', JSON.stringify({ records }), JSON_CONTENT_TYPE)
  })
  return withBroker(run, async (broker, restart) => {
    await broker.call('PUT', '/v1/topics/t', {})
    const before = rssBytes(broker.pid)
    const load = await LoadGenerator.open({ port: broker.port, connections: 4, requests })
    for (let count = 0; count < DELAYED_RECORDS;) count += (await load.measure(0.05)).requests * RECORDS_PER_REQUEST
    load.close()
    for (let minutes = 0; minutes <= SETTLE_MINUTES; minutes++) {
      if (minutes > 0) await Bun.sleep(60_000)
      run.addFigures('Ten million delayed records', `After ${minutes} min`, {
        MB: (rssBytes(broker.pid) - before) / 1e6,
      })
    }
    const killedMs = performance.now()
    await (await restart()).call('GET', '/v1/topics/t/scheduled?limit=1')
    run.addFigures('Ten million delayed records', 'First listing after a kill', { ms: performance.now() - killedMs })
  })
}
