// Tests that paused fetches are limited in number, and hold no memory that is not counted.

import { heapStats } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { RemoteFetchBuffer } from '../../../../src/core/data/forwarding/fetch-buffer.ts'
import type { PeerDataTransport } from '../../../../src/core/data/forwarding/index.ts'
import { PausedFetches } from '../../../../src/core/data/forwarding/paused-fetches.ts'
import { RemoteReadMemory } from '../../../../src/core/data/forwarding/remote-read-memory.ts'
import { concatBytes, limits } from '../../../../src/core/foundation/base/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { buildValueBatch } from './remote-partition-rig.ts'

function createFetches() {
  const open = new Set<number>()
  const peers: Partial<PeerDataTransport> = {
    registerRequest: (_, __, id) => open.add(id!).size,
    forget: (id) => void open.delete(id),
    send() {},
  }
  const clock = new SimClock()
  const memory = new RemoteReadMemory(1 << 20, () => 0)
  const fetches = new PausedFetches({ peers: peers as PeerDataTransport, timers: new Timers(clock), memory })
  const start = { leader: 1, seekGeneration: 0, startOffset: 0, streamOffset: 0, readBytes: 0, grantBytes: 0 }
  const pause = (id: number, buffer = new RemoteFetchBuffer()): void =>
    fetches.add({ ...start, key: `${id}`, id, windowBytes: 1, buffer })
  return { open, clock, memory, pause }
}

function countArrays(): number {
  Bun.gc(true)
  return heapStats().objectTypeCounts['Array']
}

test.each([
  [0, 2_048],
  [limits.PLACE_READS_MAX / 2 - 100, 100],
])('beside %d active fetches, at most %d stay paused', (activeCount, pausedCount) => {
  const { open, memory, pause } = createFetches()
  memory.fetchCount = activeCount
  for (let id = 0; id < 3_000; id++) pause(id)
  expect([open.size, Math.min(...open)]).toEqual([pausedCount, 3_000 - pausedCount])
})

test('keeps nothing for the filters of fetches that have ended', () => {
  const { clock, pause } = createFetches()
  const arraysBefore = countArrays()
  for (let id = 0; id < 10_000; id++) pause(id)
  clock.pass(11_000)
  expect(countArrays() - arraysBefore).toBeLessThan(8_000)
  // The fetches must still be reachable during the count.
  pause(0)
})

test.each([
  [10_000, false],
  [10, true],
])('a batch that shares a message with %d other bytes keeps that message: %p', (otherBytes, isKept) => {
  const message = concatBytes([new Uint8Array(otherBytes), buildValueBatch(['v'.repeat(1_000)])])
  const buffer = new RemoteFetchBuffer()
  buffer.add(message.subarray(otherBytes), 0, 1, false)
  createFetches().pause(0, buffer)
  const held: ArrayBufferLike[] = []
  buffer.readBorrowed(0, 1, (bytes) => void held.push(bytes.buffer))
  expect(held.map((one) => one === message.buffer)).toEqual([isKept])
})
