// Fills a data folder, and measures one Naru executable on it.

import { BatchBuilder, RecordFieldSpans, setRecordHeaders } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { BrokerProcess } from '../../support/broker-process.ts'
import { readCpuSeconds, readMemoryMiB } from '../runner/processes.ts'
import {
  type Column,
  keyAt,
  measureCpuMs,
  measureKeyReads,
  measureRepeatedCpuMs,
  ROOM_RECORDS,
  ROOMS,
  VALUE,
} from './workload.ts'

const TOPIC = '/v1/topics/history'
const REQUEST_RECORDS = 10_000
const UNFILTERED_ROUNDS = 5
export const PAGES_ROW = `${ROOMS} pages at once, after a restart`

interface Page {
  readonly records: unknown[]
  readonly cursor: string
  readonly caughtUp: boolean
}

export async function withBroker<Result>(
  binary: string,
  data: string,
  run: (broker: BrokerProcess) => Promise<Result>,
): Promise<Result> {
  const broker = await BrokerProcess.start({ binary, data })
  try {
    return await run(broker)
  } finally {
    await broker.stop()
  }
}

export async function fillTopic(broker: BrokerProcess, records: number, batchRecords: number): Promise<void> {
  await broker.call('PUT', TOPIC, { partitions: 1, config: { retentionMs: -1 } })
  for (let from = 0; from < records; from += REQUEST_RECORDS)
    await produce(broker, TOPIC, buildBatches(from, records, batchRecords))
  await broker.call('PUT', `${TOPIC}/queues/q`, { from: 'latest' })
}

function buildBatches(from: number, records: number, batchRecords: number): Buffer {
  const builder = new BatchBuilder(bunCodec)
  const record = Object.assign(new RecordFieldSpans(), {
    keyStart: 0,
    value: Buffer.from(VALUE),
    valueEnd: VALUE.length,
  })
  setRecordHeaders(record, [['job-id', jobIdAt(0)]])
  const headers = Buffer.from(record.headers)
  const key = Buffer.alloc(16)
  Object.assign(record, { headers, key })
  const nowMs = Date.now()
  const batches: Uint8Array[] = []
  for (let offset = from; offset < from + REQUEST_RECORDS; offset++) {
    const id = jobIdAt(offset)
    headers.write(id, record.headersEnd - id.length)
    record.keyEnd = key.write(keyAt(offset, records))
    builder.add(record, nowMs)
    if (builder.recordCount === batchRecords) batches.push(builder.finish().slice())
  }
  return Buffer.concat(batches)
}

/** All ids have the same length. */
function jobIdAt(offset: number): string {
  return String(1e9 + offset)
}

async function produce(broker: BrokerProcess, topic: string, body: Buffer): Promise<void> {
  const headers = { 'content-type': 'application/vnd.naru.batch' }
  const response = await fetch(`${broker.url}${topic}/partitions/0/batches`, { method: 'POST', headers, body })
  const text = await response.text()
  if (!response.ok) throw new Error(text)
}

async function countRecords(broker: BrokerProcess, key: string, start = 'from=earliest'): Promise<number> {
  const page = await broker.call<Page>('GET', `${TOPIC}/records?key=${key}&${start}`)
  return page.records.length + (page.caughtUp ? 0 : await countRecords(broker, key, `cursor=${page.cursor}`))
}

export async function measureKeys(broker: BrokerProcess): Promise<Column> {
  const column = await measureKeyReads(broker.pid, (key) => countRecords(broker, key))
  return column.set('Memory of the index of keys (MiB)', await readIndexMiB(broker))
}

async function readIndexMiB(broker: BrokerProcess): Promise<number> {
  const metrics = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_skip_index_bytes (\S+)/m.exec(metrics)?.[1] ?? 0) / 2 ** 20
}

export async function measureJobs(broker: BrokerProcess): Promise<Column> {
  let isFound = false
  const find = async (): Promise<void> => {
    isFound = (await broker.call<{ job: unknown }>('GET', `${TOPIC}/queues/q/job?id=${jobIdAt(0)}`)).job !== null
  }
  const describe = (ms: number): number | string =>
    isFound ? ms : `Gave up after ${Math.round(ms).toLocaleString('en')}`
  const column: Column = new Map()
  column.set('First lookup of the oldest job', describe(await measureCpuMs(broker.pid, find)))
  // A lookup has a time limit, so a slow machine needs several to index the whole topic.
  for (let indexedMiB = 0; indexedMiB < (await readIndexMiB(broker)); await find())
    indexedMiB = await readIndexMiB(broker)
  return column.set('Warm lookup of the oldest job', describe(await measureRepeatedCpuMs(broker.pid, find)))
}

/** Opens an event stream with the history of every room at once. Gives up once the broker has used `cpuMsMax`. */
export async function measurePages(broker: BrokerProcess, cpuMsMax: number): Promise<Column> {
  const startS = readCpuSeconds(broker.pid)
  const usedMs = (): number => 1000 * (readCpuSeconds(broker.pid) - startS)
  const stop = new AbortController()
  const load = async (room: number): Promise<void> => {
    const url = `${broker.url}${TOPIC}/records/stream?key=room-${room}&from=last:${ROOM_RECORDS}`
    let text = ''
    for await (const chunk of (await fetch(url, { signal: stop.signal })).body!) {
      text += Buffer.from(chunk).toString()
      if (text.includes('searchTruncated') || text.split('"offset"').length > ROOM_RECORDS) break
    }
    if (text.split('"offset"').length > ROOM_RECORDS) complete++
  }
  let complete = 0
  let waitMsMax = 0
  const loading = Promise.allSettled(Array.from({ length: ROOMS }, (_, room) => load(room)))
  while (Bun.peek.status(loading) === 'pending' && usedMs() < cpuMsMax) {
    await Bun.sleep(20)
    const sentMs = performance.now()
    await broker.call('GET', `${TOPIC}/records?from=-1`)
    waitMsMax = Math.max(waitMsMax, performance.now() - sentMs)
  }
  const isFinished = Bun.peek.status(loading) !== 'pending'
  const column: Column = new Map()
  column.set(PAGES_ROW, isFinished ? usedMs() : `Over ${Math.round(cpuMsMax).toLocaleString('en')}`)
  stop.abort()
  if (isFinished) column.set('Pages with their whole history (count)', complete)
  return column.set('Longest wait of another request meanwhile (ms)', waitMsMax)
}

export async function measureUnfiltered(broker: BrokerProcess, batchRecords: number): Promise<Column> {
  const column: Column = new Map([['Memory after the start (MiB)', readMemoryMiB(broker.pid, 'VmRSS')]])
  const body = buildBatches(0, REQUEST_RECORDS, batchRecords)
  const scratch = '/v1/topics/scratch'
  await broker.call('PUT', scratch, { partitions: 1 })
  const runs = {
    'Unfiltered read of 1,000 records': async () => (await fetch(`${broker.url}${TOPIC}/records`)).bytes(),
    'Write of 10,000 records': () => produce(broker, scratch, body),
  }
  for (const [label, run] of Object.entries(runs)) {
    await measureRepeatedCpuMs(broker.pid, run)
    const rounds: number[] = []
    while (rounds.length < UNFILTERED_ROUNDS) rounds.push(await measureRepeatedCpuMs(broker.pid, run))
    column.set(label, rounds.toSorted((a, b) => a - b)[UNFILTERED_ROUNDS >> 1])
  }
  await broker.call('DELETE', scratch)
  return column
}
