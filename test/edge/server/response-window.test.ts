// Tests the windows of forwarded responses, from the serving broker's stream to the client of the forwarding one.

import { expect, spyOn, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { MemoryPool } from '../../../src/core/foundation/base/index.ts'
import { ResponseBufferPool, ResponseMemoryBudget } from '../../../src/edge/http/index.ts'
import { ForwardedRequestClient } from '../../../src/edge/peer/requests/request-client.ts'
import { ForwardedRequestServer } from '../../../src/edge/peer/requests/request-server.ts'
import { ResponseRelay } from '../../../src/edge/server/forwarding/relay.ts'
import { ResponseWindow, ResponseWindows } from '../../../src/edge/server/forwarding/response-window.ts'
import { SimClock } from '../../sim/clock.ts'

const MIB = 1 << 20
const STALL_MS = 30_000
const BODY = randomBytes(3 * MIB)

/** Unless `learnsSpeeds` is set, every reader counts as fast. */
function connect(poolBytes = 48 * MIB, learnsSpeeds = false) {
  const clock = new SimClock()
  const pool = new MemoryPool(poolBytes, clock, STALL_MS)
  const windows = new ResponseWindows(pool)
  if (!learnsSpeeds) windows.isFast = () => true
  const served = new ResponseMemoryBudget({ bytesMax: 1 << 30, clock, buffers: new ResponseBufferPool() })
  const chunks: number[] = []
  const linkTo = (receiver: () => ForwardedRequestClient | ForwardedRequestServer) => {
    const send = (_, head, ...body) => {
      const bytes = Buffer.concat(body)
      if (head.kind === 'answer' || head.kind === 'piece') chunks.push(bytes.length)
      setImmediate(() => receiver().onMessage({ nodeId: 1 }, head, bytes))
      return true
    }
    return { isUp: () => true, send, sendHeader: send }
  }
  const client = new ForwardedRequestClient(linkTo(() => server))
  const server = new ForwardedRequestServer(linkTo(() => client))
  const forward = async (bytes: number, ready?: Promise<void>, owner = 'g', signal?: AbortSignal) => {
    server.handler = async (request) => {
      await ready
      return served.reserve({ request, connection: null, caller: {} }, 't').send(BODY.subarray(0, bytes), 'a/b', {})
    }
    const responseWindow = new ResponseWindow(windows, `/${owner}`, owner, () => relay.fail(new Error('too slowly')))
    const { body } = await client.fetch(1, '/', { responseWindow, signal })
    const listener = { onWait() {}, onChunk() {}, onEnd: () => responseWindow.end() }
    const relay = new ResponseRelay(body!, 'a/b', responseWindow, listener)
    return new Response(relay.readable)
  }
  const countChunks = async (bytes: number, owner?: string) => {
    chunks.length = 0
    expect(Buffer.compare(await (await forward(bytes, undefined, owner)).bytes(), BODY.subarray(0, bytes))).toBe(0)
    return chunks.length
  }
  return { clock, pool, client, server, chunks, forward, countChunks }
}

test.each([
  [100, 1],
  [MIB, 1],
  [3 * MIB, 3],
])('a response of %d bytes takes %d round trips, and returns its memory', async (bytes, roundTrips) => {
  const { pool, countChunks } = connect()
  for (let n = 0; n < 6; n++) expect(await countChunks(bytes)).toBe(roundTrips)
  expect([pool.usedBytes, pool.lent.size]).toEqual([0, 0])
})

test('a pool that is too small for a window gets small chunks', async () => {
  expect(await connect(MIB).countChunks(MIB)).toBe(16)
})

test('waiting polls hold nothing, and each takes one round trip', async () => {
  const { pool, server, chunks, forward } = connect()
  const polls = []
  for (let n = 1; n <= 50; n++) {
    const { promise, resolve } = Promise.withResolvers<void>()
    polls.push({ wake: resolve, response: forward(MIB, promise) })
    while (server.count < n) await new Promise(setImmediate)
  }
  expect(pool.usedBytes).toBe(0)
  for (const { wake, response } of polls) await (wake(), await response).bytes()
  expect(chunks).toEqual(Array(50).fill(MIB))
})

/** Parks 30 polls, and wakes one after another. Nobody reads their responses. */
async function stallCrowd({ server, forward }, ownerOf: (n: number) => string = () => 'g') {
  const polls = []
  for (let n = 1; n <= 30; n++) {
    const { promise, resolve } = Promise.withResolvers<void>()
    polls.push({ wake: resolve, response: forward(MIB, promise, ownerOf(n)) })
    while (server.count < n) await new Promise(setImmediate)
  }
  return Array.fromAsync(polls, ({ wake, response }) => (wake(), response))
}

test.each([
  ['one group', () => 'g', 4],
  ['many groups', String, 8],
])('stalled clients of %s hold only their share and the credit, and then give way', async (_, ownerOf, poolMib) => {
  const link = connect()
  const { clock, pool, chunks, countChunks } = link
  const stalled = await stallCrowd(link, ownerOf)
  expect([pool.usedBytes / MIB, chunks.filter((bytes) => bytes > 64 * 1024).length]).toEqual([poolMib, poolMib + 4])
  expect(await countChunks(MIB)).toBe(16)
  clock.pass(STALL_MS + 1)
  await countChunks(MIB)
  expect(await countChunks(MIB)).toBe(1)
  expect(await stalled[0].bytes().catch(String)).toContain('too slowly')
  expect(await stalled[poolMib + 3].bytes()).toHaveLength(MIB)
})

test('a group that has filled its share leaves the credit to others', async () => {
  const { forward, countChunks } = connect()
  for (let n = 0; n < 30; n++) await forward(MIB)
  expect([await countChunks(MIB), await countChunks(MIB, 'other')]).toEqual([16, 1])
})

test('a lost link drops the chunks that hold its credit, and the next one has all of it', async () => {
  const link = connect()
  const stalled = await stallCrowd(link)
  link.client.onDown(2)
  expect(await stalled[5].bytes()).toHaveLength(MIB)
  await link.forward(MIB, undefined, 'other')
  using received = spyOn(link.server, 'onMessage')
  await new Promise(setImmediate)
  received.mockClear()
  for (const side of [link.client, link.server]) side.onDown(1)
  await new Promise(setImmediate)
  expect(received).not.toHaveBeenCalled()
  expect(await stalled[0].bytes()).toHaveLength(MIB)
  expect(await stalled[4].bytes().catch(String)).toContain('too slowly')
  expect(await link.countChunks(2 * MIB + 1, 'other')).toBe(2)
})

test('a chunk whose request was cancelled returns its credit', async () => {
  const { chunks, forward, countChunks } = connect()
  for (let n = 0; n < 6; n++) {
    const abort = new AbortController()
    using _ = spyOn(chunks, 'push').mockImplementation(() => abort.abort())
    expect(await forward(MIB, undefined, 'g', abort.signal).catch(String)).toContain('cancelled')
  }
  expect(await countChunks(MIB)).toBe(1)
})

test('a response that fails within a chunk returns its credit', async () => {
  const { client, server, countChunks } = connect()
  server.handler = () => {
    let left = 15
    const pull = (stream) => (left-- > 0 ? stream.enqueue(new Uint8Array(65_536)) : stream.error(new Error('failed')))
    return new Response(new ReadableStream({ pull }))
  }
  for (let n = 0; n < 6; n++)
    expect(
      await client
        .fetch(1, '/', { responseWindow: { open: () => ({ bytes: MIB, creditBytes: 4 * MIB }) } })
        .catch(String),
    ).toContain('aborted')
  expect(await countChunks(MIB)).toBe(1)
})

test('a crowd of new readers that stall leaves a fast reader one round trip', async () => {
  const link = connect(48 * MIB, true)
  const { pool, chunks, countChunks } = link
  expect(await countChunks(MIB, 'early')).toBe(1)
  chunks.length = 0
  await stallCrowd(link, String)
  expect([pool.usedBytes / MIB, chunks.filter((bytes) => bytes > 64 * 1024).length]).toEqual([4, 4 + 2])
  const trips = await Array.fromAsync(['early', 'late', 'late'], (owner) => countChunks(MIB, owner))
  expect(trips).toEqual([1, 16, 1])
})

test.each([
  [false, MIB, 900, true],
  [false, MIB / 4, 500, false],
  [true, MIB / 4, 1_000, true],
  [true, MIB, 1_100, false],
  [false, 3 * MIB, 2_800, true],
  [true, 3 * MIB, 3_100, false],
  [false, 128 * 1024, 0, false],
  [true, 100, 0, true],
  [true, 100, 1_100, false],
])('a reader (fast: %p) that takes %d bytes in %d ms is then fast: %p', (wasFast, bytes, readMs, isFast) => {
  const clock = new SimClock()
  const windows = new ResponseWindows(new MemoryPool(48 * MIB, clock, STALL_MS))
  if (wasFast) windows.noteSpeed('/g', MIB, 0)
  clock.pass(60_000)
  const window = new ResponseWindow(windows, '/g', 'g', () => {})
  for (let piece = 0; piece < 4; piece++) {
    if (piece % 2 === 0) {
      window.open()
      clock.pass(20_000) // A wait for the other broker does not count.
    }
    window.noteProgress(bytes / 4)
    clock.pass(readMs / 4)
  }
  window.end()
  expect(windows.isFast('/g')).toBe(isFast)
})

test('a broker remembers the 4,096 most recent fast readers', () => {
  const windows = new ResponseWindows(new MemoryPool(MIB, new SimClock()))
  for (const n of [...Array(4_096).keys(), 0, 4_096]) windows.noteSpeed(`/${n}`, MIB, 0)
  expect(['/0', '/1', '/2', '/4096'].map((path) => windows.isFast(path))).toEqual([true, false, true, true])
})

test('a stalled client stays connected while every response gets its window', async () => {
  const { clock, forward, countChunks } = connect()
  const stalled = await forward(MIB)
  clock.pass(STALL_MS + 1)
  expect(await countChunks(3 * MIB)).toBe(3)
  expect(await stalled.bytes()).toHaveLength(MIB)
})

test('ignores a request for the next chunk of a response that has ended', () => {
  const { server, chunks } = connect()
  server.onMessage({ nodeId: 1 }, { kind: 'next', id: 7 })
  expect(chunks).toEqual([])
})
