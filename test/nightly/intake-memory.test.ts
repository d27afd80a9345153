// Sends 32 concurrent copies of each worst-case produce request to a broker under a kernel memory limit of 512 MiB.
// Each request must succeed or get a clear error, and another client must be served meanwhile.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'bun:test'
import {
  type AmplificationCase,
  type AmplifyingRequest,
  buildRequest,
  ENCODINGS,
} from '../conformance/records/amplification-cases.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { MemoryCgroup } from '../support/memory-cgroup.ts'
import { testRequiring } from '../support/requirements.ts'

const MIB = 1024 * 1024
const REQUESTS = 32

/** Sends one request, and resolves to `ok` or the error code. */
type Sender = (broker: BrokerProcess) => Promise<string>

function overHttp(build: () => AmplifyingRequest, isChunked = false): Sender {
  let request: AmplifyingRequest | undefined
  return async ({ url }) => {
    const { query, headers, body } = (request ??= build())
    const sent = isChunked ? new Response(body).body!.pipeThrough(new TransformStream()) : body
    const response = await fetch(`${url}/v1/topics/large/records?${query}`, { method: 'POST', headers, body: sent })
    return ((await response.json()) as { code?: string }).code ?? 'ok'
  }
}

function shaped(changes: Partial<AmplificationCase>, { isChunked = false, query = '' } = {}): Sender {
  const worst = { format: 'lines', encoding: 'identity', field: 'header', fieldBytes: 8_000, count: 200_000 } as const
  return overHttp(() => {
    const request = buildRequest({ ...worst, ...changes })
    return { ...request, query: request.query + query }
  }, isChunked)
}

const ownBatches = (count: number) => Array.from({ length: count }, (_, i) => ({ value: 1, ttlMs: 1_000 + (i % 2) }))
const JSON_HEADERS = { 'content-type': 'application/json' }

function overSocket(frames: number, build: () => object[]): Sender {
  let frame: string | undefined
  return ({ port }) =>
    new Promise((resolve, reject) => {
      frame ??= JSON.stringify({ op: 'produce', id: 'p', topic: 'large', records: build() })
      const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/ws`, 'naru.v1.json')
      let left = frames
      socket.onopen = () => Array.from({ length: frames }, () => socket.send(frame!))
      socket.onclose = ({ code }) => reject(new Error(`closed with ${code}`))
      socket.onmessage = ({ data }) => {
        const { op } = JSON.parse(data)
        if (op === 'welcome' || --left > 0) return
        resolve(op === 'produced' ? 'ok' : (/"code":"([^"]+)"/.exec(data)?.[1] ?? data))
        socket.close()
      }
    })
}

const compressed = (encoding: 'zstd' | 'br') =>
  overHttp(() => ({
    query: 'split=lines',
    headers: { 'content-encoding': encoding },
    body: ENCODINGS[encoding](Buffer.alloc(64 * MIB, `${'x'.repeat(999)}\n`)),
  }))

const CASES: Record<string, Sender> = {
  'lines with a long header': shaped({}),
  'lines just below the limit': shaped({ count: 8_000 }),
  'unacknowledged lines just below the limit': shaped({ count: 8_000 }, { query: '&acks=0' }),
  'streamed lines with a long key': shaped({ field: 'key', count: 20_000 }, { isChunked: true }),
  'streamed lines that end with CR': shaped({ format: 'lines that end with CR', count: 20_000 }, { isChunked: true }),
  'a compressed array': shaped({ format: 'array', encoding: 'gzip', count: 2_000_000 }),
  'compressed CSV': shaped({ format: 'csv', encoding: 'zstd' }),
  'a CSV header with a million columns': overHttp(() => ({
    query: 'format=csv',
    headers: { 'content-type': 'text/csv' },
    body: Buffer.from(`a${','.repeat(999_999)}\n1\n`),
  })),
  'a CSV header with 400,000 named columns': overHttp(() => ({
    query: 'format=csv',
    headers: { 'content-type': 'text/csv' },
    body: Buffer.from(`${Array.from({ length: 400_000 }, (_, i) => i.toString(36)).join(',')}\n`),
  })),
  'CloudEvents just below the limit': shaped({ format: 'cloudevents', count: 8_000 }),
  'delayed lines': shaped({}, { query: '&delay=1h' }),
  'zstd with the largest window': compressed('zstd'),
  'Brotli with the largest window': compressed('br'),
  'a batch for each record': overHttp(() => ({
    query: 'acks=all',
    headers: JSON_HEADERS,
    body: Buffer.from(JSON.stringify(ownBatches(100_000))),
  })),
  'large WebSocket frames': overSocket(8, () => [{ value: 'x'.repeat(MIB - 100) }, { value: 'x'.repeat(MIB - 100) }]),
}

testRequiring('memory cgroup').each(Object.keys(CASES))(
  'a broker with 512 MiB keeps serving during 32 requests of %s',
  async (name) => {
    const { folder, remove } = createScratchFolder('intake-memory')
    const group = new MemoryCgroup(512 * MIB)
    let broker: BrokerProcess | undefined
    try {
      group.writeLauncher(join(folder, 'naru'), binaryPath())
      const started = (broker = await BrokerProcess.start({ data: join(folder, 'data'), binary: join(folder, 'naru') }))
      for (const topic of ['large', 'small']) await broker.produce(topic, [{ value: 0 }])
      const startMs = performance.now()
      let isOver = false
      const all = Promise.allSettled(Array.from({ length: REQUESTS }, () => CASES[name](started))).finally(
        () => (isOver = true),
      )
      const waitsMs = []
      do {
        const sentMs = performance.now()
        await broker.produce('small', [{ value: 1 }])
        waitsMs.push(performance.now() - sentMs)
        await Bun.sleep(20)
      } while (!isOver)
      const results = (await all).map((result) =>
        result.status === 'fulfilled' ? result.value : String(result.reason),
      )
      const peakMib = Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))![1]) / 1024
      const counts = Object.entries(Object.groupBy(results, String)).map(([code, some]) => `${some!.length} ${code}`)
      console.log(
        `${name}: ${counts.join(', ')} in ${Math.round(performance.now() - startMs)} ms, peak RSS ${Math.round(peakMib)} MiB, ` +
          `slowest of ${waitsMs.length} other requests ${Math.round(Math.max(...waitsMs))} ms`,
      )
      expect(results.filter((code) => !['ok', 'busy', 'body-too-large', 'limit-reached'].includes(code))).toEqual([])
    } finally {
      await broker?.kill()
      group.remove()
      remove()
    }
  },
)
