// Tests the windows of forwarded responses, from the serving broker's stream to the client of the forwarding one.

import { expect, test } from 'bun:test'
import { MemoryPool } from '../../../src/core/foundation/base/index.ts'
import { ResponseBufferPool, ResponseMemoryBudget } from '../../../src/edge/http/index.ts'
import { ForwardedRequestClient } from '../../../src/edge/peer/requests/request-client.ts'
import { ForwardedRequestServer } from '../../../src/edge/peer/requests/request-server.ts'
import { ResponseRelay } from '../../../src/edge/server/forwarding/relay.ts'
import { ResponseWindow, ResponseWindows } from '../../../src/edge/server/forwarding/response-window.ts'
import { SimClock } from '../../sim/clock.ts'
import { waitForCondition } from '../peer/peer-rig.ts'

const MIB = 1 << 20
const STALL_MS = 30_000
const BODY = new Uint8Array(3 * MIB).map((_, i) => i + (i >> 12))

function connect(poolBytes = 16 * MIB) {
  const clock = new SimClock()
  const pool = new MemoryPool(poolBytes, clock, STALL_MS)
  const windows = new ResponseWindows(pool)
  const served = new ResponseMemoryBudget({ bytesMax: 1 << 30, clock, buffers: new ResponseBufferPool() })
  const chunks: number[] = []
  const linkTo = (receiver: () => ForwardedRequestClient | ForwardedRequestServer) => {
    const send = (_, head, bytes = new Uint8Array(0)) => {
      if (head.kind === 'answer' || head.kind === 'piece') chunks.push(bytes.length)
      setImmediate(() => receiver().onMessage({ nodeId: 1 }, head, bytes))
      return true
    }
    return { isUp: () => true, send, trySend: send, sendHeader: send }
  }
  const client = new ForwardedRequestClient(linkTo(() => server))
  const server = new ForwardedRequestServer(linkTo(() => client))
  const forward = async (bytes: number, ready?: Promise<void>) => {
    server.handler = async (request) => {
      await ready
      return served.reserve({ request, connection: null, caller: {} }, 't').send(BODY.subarray(0, bytes), 'a/b', {})
    }
    const responseWindow = new ResponseWindow(windows, 'g')
    const { body } = await client.fetch(1, '/', { responseWindow })
    const listener = { onWait() {}, onChunk() {}, onEnd: () => responseWindow.release() }
    return new Response(new ResponseRelay(body!, 'a/b', responseWindow, listener).readable)
  }
  const countChunks = async (bytes: number) => {
    chunks.length = 0
    expect(Buffer.compare(await (await forward(bytes)).bytes(), BODY.subarray(0, bytes))).toBe(0)
    return chunks.length
  }
  return { clock, pool, windows, chunks, forward, countChunks }
}

test.each([
  [100, 1],
  [MIB, 1],
  [3 * MIB, 3],
])('a response of %d bytes takes %d round trips, and returns its memory', async (bytes, roundTrips) => {
  const { pool, windows, countChunks } = connect()
  expect(await countChunks(bytes)).toBe(roundTrips)
  expect([pool.usedBytes, pool.lent.size, windows.readers.size, windows.speculative.size]).toEqual([0, 0, 0, 0])
})

test('a pool that is too small for a window gets small chunks', async () => {
  expect(await connect(MIB).countChunks(MIB)).toBe(16)
})

test('waiting polls take at most a quarter of the pool, and soon return it', async () => {
  const { pool, chunks, forward } = connect()
  const ready = Promise.withResolvers<void>()
  const polls = Array.from({ length: 20 }, () => forward(MIB, ready.promise))
  expect(pool.usedBytes).toBeWithin(3 * MIB, 4 * MIB)
  await waitForCondition(() => pool.usedBytes === 0)
  ready.resolve()
  const responses = await Promise.all(polls)
  expect(chunks).toEqual(Array(20).fill(64 * 1024))
  for (const response of responses) await response.bytes()
  expect(chunks).toHaveLength(40)
})

test('the chunks of stalled clients stay within the pool, and give way to a client that reads', async () => {
  const { clock, pool, chunks, forward, countChunks } = connect()
  const stalled: Response[] = []
  for (let n = 0; n < 30; n++) stalled.push(await forward(2 * MIB))
  expect(pool.usedBytes).toBe(chunks.filter((bytes) => bytes > 64 * 1024).reduce((sum, bytes) => sum + bytes))
  expect(pool.usedBytes).toBeLessThanOrEqual(pool.limitBytes)
  expect(await countChunks(MIB)).toBe(16)
  clock.pass(STALL_MS + 1)
  expect([await countChunks(MIB), await countChunks(MIB)]).toEqual([2, 1])
  expect(await stalled[0].bytes().catch(String)).toContain('too slowly')
  expect(await stalled[1].bytes()).toHaveLength(2 * MIB)
})
