// Tests how event streams share the memory for large records.

import { expect, test } from 'bun:test'
import type { PushContext } from '../../../../src/edge/frontends/subscriptions/context.ts'
import { PushEventStream } from '../../../../src/edge/frontends/subscriptions/event-stream.ts'
import type { RecordChunk } from '../../../../src/edge/frontends/subscriptions/feed/chunk.ts'
import { SlowConsumerTracker } from '../../../../src/edge/frontends/subscriptions/slow-consumer-tracker.ts'
import type { Subscription } from '../../../../src/edge/frontends/subscriptions/subscription.ts'

const EVENT_BYTES = 3 << 20
const SLOW_MS = 1_000
const CHUNK = { event: new Uint8Array(EVENT_BYTES) } as RecordChunk

/** Opens a stream whose subscription has one large event to send, and reads the events before that one. */
async function openStream(slow: SlowConsumerTracker) {
  const context = { slow, slowMs: SLOW_MS, monotonicMs: () => 0, pulse: new Set() } as unknown as PushContext
  const stream = new PushEventStream(context, null, () => {})
  const offered = Promise.withResolvers<void>()
  let isSent = false
  const resume = (): void => {
    if (isSent || !stream.isWritable) return
    isSent = stream.tryReserve(CHUNK)
    if (isSent) stream.sendChunk(subscription, CHUNK)
    offered.resolve()
  }
  const subscription = { resume, close() {} } as Subscription
  stream.start(subscription, 'cursor', [], false)
  const reader = stream.readable.getReader()
  await Promise.all([reader.read(), reader.read(), offered.promise])
  const read = async (bytes: number): Promise<void> => {
    while (bytes > 0) bytes -= (await reader.read()).value!.length
  }
  return { reader, read }
}

test('large events wait for room, which a stream returns when its client has read or left', async () => {
  const slow = new SlowConsumerTracker(2 * EVENT_BYTES)
  const streams = []
  for (let i = 0; i < 4; i++) streams.push(await openStream(slow))
  expect(slow.bytes).toBe(EVENT_BYTES)
  await streams[1].reader.cancel()
  await streams[0].reader.cancel()
  await streams[2].read(EVENT_BYTES)
  await streams[3].read(EVENT_BYTES)
  await streams[3].reader.cancel()
  expect([slow.bytes, slow.largeEvents.used]).toEqual([0, 0])
})

test('a client is disconnected during a large event only once it has stopped reading', async () => {
  const slow = new SlowConsumerTracker(2 * EVENT_BYTES)
  const { read } = await openStream(slow)
  await read(1)
  slow.checkTimeouts(SLOW_MS)
  expect(slow.count).toBe(1)
  slow.checkTimeouts(2 * SLOW_MS)
  expect([slow.count, slow.largeEvents.used]).toEqual([0, 0])
})
