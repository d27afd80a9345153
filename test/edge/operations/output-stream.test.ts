// Tests how streamed responses share and return their memory.

import { expect, test } from 'bun:test'
import { MemoryPool } from '../../../src/core/foundation/base/index.ts'
import { OutputStream, SharedCopies } from '../../../src/edge/operations/index.ts'
import { SimClock } from '../../sim/clock.ts'

const BODY_BYTES = 1 << 20
const STALL_MS = 30_000

function createRig() {
  const clock = new SimClock()
  const pool = new MemoryPool(8 << 20, clock, STALL_MS)
  const copies = new SharedCopies()
  /** Sends a body that differs from the others only in its middle byte. */
  const send = (middle: number) => {
    const bytes = new Uint8Array(BODY_BYTES).fill(middle, BODY_BYTES / 2, BODY_BYTES / 2 + 1)
    const [stream, memory] = [new OutputStream(copies, { onEnd() {} }), pool.reserve('t')]
    memory.tryGrow(bytes.length)
    stream.writeReserved(bytes, () => bytes, memory)
    memory.release()
    stream.write(Uint8Array.of(9))
    stream.close()
    return stream.readable
  }
  return { clock, pool, send }
}

test('equal bodies share one copy, and each client gets its own bytes in order', async () => {
  const { pool, send } = createRig()
  const streams = [1, 1, 2, 1].map(send)
  expect(pool.usedBytes).toBe(2 * BODY_BYTES)
  await streams.pop()!.cancel()
  const bodies = await Promise.all(streams.map((stream) => new Response(stream).bytes()))
  expect(bodies.map((body) => [body.length - 1, body[BODY_BYTES / 2], body.at(-1)])).toEqual(
    [1, 1, 2].map((middle) => [BODY_BYTES, middle, 9]),
  )
  expect(pool.usedBytes).toBe(0)
})

test('a stalled stream fails when its memory is needed, and one that is being read does not', async () => {
  const { clock, pool, send } = createRig()
  const [stalled, moving] = [1, 2].map((middle) => send(middle).getReader())
  clock.pass(STALL_MS)
  for (let i = 0; i < 4; i++) await moving.read()
  void pool.reserve('other').wait(6 << 20, () => false)
  clock.pass(500)
  expect(pool.usedBytes).toBe(BODY_BYTES + (6 << 20))
  expect(await stalled.read().catch((error: Error) => error.message)).toContain('too slowly')
  expect((await moving.read()).done).toBe(false)
})
