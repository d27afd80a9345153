// Tests clients that request large responses and do not read them. Response memory is bounded both in total and per
// connection, other clients are still served, and the memory is released when the clients disconnect or start to read.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { randomBytes } from 'node:crypto'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const RECORDS_PATH = '/v1/topics/large/records?maxBytes=8MiB&limit=100000'
const BATCHES_PATH = '/v1/topics/large/partitions/0/batches?maxBytes=8MiB'
const READERS = 100
const STREAMS = 100
const WAIT_TIMEOUT_MS = 60_000
/**
 * Allowance above the per-connection limit. It covers responses that are sent in one piece while few are pending on any
 * connection, and one response that is admitted above the limit.
 */
const UNSTREAMED_RESPONSE_BYTES_MAX = 72 << 20
/** Memory allowed on top of the budget, for responses being built, decompressed records and uncollected garbage. */
const MARGIN_BYTES = 256 << 20

const { folder, remove } = createScratchFolder('answers')
let broker: BrokerProcess
let sockets: Socket[] = []

afterEach(() => {
  for (const socket of sockets) socket.destroy()
  sockets = []
})

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
  await broker.call('PUT', '/v1/topics/large', { partitions: 1 })
  for (let i = 0; i < 10; i++) {
    const sent = await fetch(`${broker.url}/v1/topics/large/records`, {
      method: 'POST',
      body: randomBytes(740_000).toString('base64'),
      headers: { 'content-type': 'text/plain' },
    })
    expect(sent.status).toBe(200)
    await sent.text()
  }
})

afterAll(async () => {
  await broker.kill()
  remove()
})

async function metric(line: string): Promise<number> {
  const text = await (await fetch(`${broker.url}/metrics`)).text()
  const found = text.split('\n').find((one) => one.startsWith(`${line} `))
  if (found === undefined) throw new Error(`no ${line}`)
  return Number(found.slice(line.length + 1))
}

const usedBytes = (): Promise<number> => metric('naru_budget_used_bytes{pool="answers"}')
const residentBytes = (): Promise<number> => metric('process_resident_memory_bytes')
const refusedCount = (): Promise<number> => metric('naru_http_refusals_total{code="busy"}').catch(() => 0)
const inFlightRequestCount = (): Promise<number> => metric('naru_http_in_flight')

/** Opens a connection and sends a request, but does not read the response. */
async function openStalledReader(path: string): Promise<Socket> {
  const socket = connect(broker.port, '127.0.0.1')
  socket.on('error', () => {})
  socket.pause()
  await new Promise<void>((resolve) => socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`, () => resolve()))
  return socket
}

async function expectSmallReadSucceeds(): Promise<void> {
  const answer = await fetch(`${broker.url}/v1/topics/large/records?limit=1`)
  expect(answer.status).toBe(200)
  expect(((await answer.json()) as { records: unknown[] }).records).toHaveLength(1)
}

for (const path of [RECORDS_PATH, BATCHES_PATH]) {
  test(`many clients that request ${path} and do not read stay within the budget, and others are served`, async () => {
    await expectSmallReadSucceeds()
    const before = await residentBytes()
    const refusedBefore = await refusedCount()
    // Responses that are built together share the memory and may be short, so the first one is built alone.
    sockets.push(await openStalledReader(path))
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      return (await usedBytes()) > 0 && (await inFlightRequestCount()) <= 1
    })
    for (let i = 1; i < READERS; i++) sockets.push(await openStalledReader(path))
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await inFlightRequestCount()) <= 1)
    expect(await usedBytes()).toBeLessThanOrEqual(limits.ANSWER_BYTES_MAX)
    expect((await residentBytes()) - before).toBeLessThan(limits.ANSWER_BYTES_MAX + MARGIN_BYTES)
    // The response may be shorter than usual, but has at least one record.
    const served = await fetch(broker.url + path)
    expect((await served.bytes()).length).toBeGreaterThan(900_000)
    expect(await refusedCount()).toBe(refusedBefore)

    // A client that starts to read receives its response.
    const received = countReceivedBytes(sockets[0])
    sockets[0].resume()
    expect(await received).toBeGreaterThan(7 << 20)
    for (const socket of sockets) socket.destroy()
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await usedBytes()) === 0)
  })
}

/** Resolves to the number of bytes received, once it exceeds 7 MiB or the connection ends. */
function countReceivedBytes(socket: Socket): Promise<number> {
  let count = 0
  return new Promise((resolve) => {
    socket.on('data', (bytes) => {
      count += bytes.length
      if (count > 7 << 20) resolve(count)
    })
    socket.on('end', () => resolve(count))
  })
}

test('concurrent slow readers each receive their own complete response', async () => {
  await broker.call('PUT', '/v1/topics/several', { partitions: 8 })
  const values = Array.from({ length: 8 }, (_, p) => `${p}`.repeat(500_000))
  for (const [p, value] of values.entries()) {
    for (let i = 0; i < 14; i++) {
      const init = { method: 'POST', body: value, headers: { 'content-type': 'text/plain' } }
      expect((await fetch(`${broker.url}/v1/topics/several/partitions/${p}/records`, init)).status).toBe(200)
    }
  }
  const read = async (p: number): Promise<void> => {
    const answer = await fetch(`${broker.url}/v1/topics/several/partitions/${p}/records?maxBytes=8MiB`)
    let text = ''
    const decoder = new TextDecoder()
    for await (const piece of answer.body!) {
      text += decoder.decode(piece, { stream: true })
      await new Promise(setImmediate)
    }
    const { records } = JSON.parse(text) as { records: { value: string }[] }
    expect(records).toHaveLength(14)
    for (const { value } of records) expect(value === values[p]).toBe(true)
  }
  for (let round = 0; round < 3; round++) await Promise.all(values.map((_, p) => read(p)))
})

test('an HTTP/2 connection whose flow-control windows are zero stays within the per-connection limit on response memory', async () => {
  await expectSmallReadSucceeds()
  const before = await residentBytes()
  const session: ClientHttp2Session = connectHttp2(broker.url, { settings: { initialWindowSize: 0 } })
  session.on('error', () => {})
  const statuses: number[] = []
  for (let i = 0; i < STREAMS; i++) {
    const stream = session.request({ ':path': BATCHES_PATH })
    stream.on('error', () => {})
    stream.on('response', (headers) => void statuses.push(Number(headers[':status'])))
    stream.pause()
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => statuses.length === STREAMS)
  expect(statuses.filter((status) => status === 200).length).toBeGreaterThan(0)
  expect(statuses.filter((status) => status === 503).length).toBeGreaterThan(STREAMS / 2)
  expect(await usedBytes()).toBeLessThanOrEqual(limits.CONNECTION_ANSWER_BYTES_MAX + UNSTREAMED_RESPONSE_BYTES_MAX)
  expect((await residentBytes()) - before).toBeLessThan(limits.CONNECTION_ANSWER_BYTES_MAX + MARGIN_BYTES)
  const other = await fetch(broker.url + BATCHES_PATH)
  expect(other.status).toBe(200)
  await other.bytes()
  session.destroy()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await usedBytes()) === 0)
})

test('a broker reports the response memory limits in /v1/limits and in the metrics', async () => {
  expect(await broker.call('GET', '/v1/limits')).toMatchObject({
    answerBytesMax: limits.ANSWER_BYTES_MAX,
    connectionAnswerBytesMax: limits.CONNECTION_ANSWER_BYTES_MAX,
  })
  for (const pool of ['answers', 'bodies', 'push']) {
    expect(await metric(`naru_budget_limit_bytes{pool="${pool}"}`)).toBeGreaterThan(0)
  }
})
