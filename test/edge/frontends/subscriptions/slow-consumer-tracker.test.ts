// Tests the limit on the total memory buffered for slow readers. The reader that has been slow the longest is
// disconnected first.

import { expect, test } from 'bun:test'
import {
  type SlowConsumerConnection,
  SlowConsumerTracker,
} from '../../../../src/edge/frontends/subscriptions/slow-consumer-tracker.ts'

class FakeSlowReader implements SlowConsumerConnection {
  isGone = false
  looks = 0
  constructor(readonly all: SlowConsumerTracker) {}

  checkTimeout(): void {
    this.looks++
  }

  disconnect(): void {
    this.isGone = true
    this.all.delete(this)
  }
}

test('if all send buffers together exceed the memory limit, the broker disconnects the clients that have been slow for the longest time', () => {
  const all = new SlowConsumerTracker(100)
  const readers = Array.from({ length: 4 }, () => new FakeSlowReader(all))
  for (const reader of readers) all.add(reader, 40)
  expect(readers.map(({ isGone }) => isGone)).toEqual([true, true, false, false])
  expect([all.count, all.bytes]).toEqual([2, 80])
  all.delete(readers[2])
  all.add(readers[0], 60)
  expect([all.count, all.bytes, readers[3].isGone]).toEqual([2, 100, false])
  all.checkTimeouts(0)
  expect(readers.map(({ looks }) => looks)).toEqual([1, 0, 0, 1])
})

test('a slow client whose send buffer alone exceeds the memory limit stays until another client becomes slow', () => {
  const all = new SlowConsumerTracker(100)
  const reader = new FakeSlowReader(all)
  all.add(reader, 101)
  expect(reader.isGone).toBe(false)
  all.add(new FakeSlowReader(all), 1)
  expect([reader.isGone, all.count, all.bytes]).toEqual([true, 1, 1])
  all.delete(reader)
  expect(all.bytes).toBe(1)
})
