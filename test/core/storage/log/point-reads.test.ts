// Tests small borrowed reads, which skip earlier batches without verifying them and cache the ranges that they load.

import { expect, test } from 'bun:test'
import { RecentWritesCache } from '../../../../src/core/storage/log/index.ts'
import { PointReadCache } from '../../../../src/core/storage/log/point-read-cache.ts'
import { decodeBatchValues, LogRig, TEST_LOG_CONFIG } from './log-rig.ts'

const CACHE_BYTES = 1_000_000

/** Returns a reopened log with one batch for each value. */
function openColdLog(values: readonly string[], cacheBytes = CACHE_BYTES): LogRig {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, segmentBytes: 1_000_000 })
  for (const value of values) rig.append(value)
  rig.settle()
  rig.clock.run(rig.log.close())
  rig.recentBytesMax = cacheBytes
  return rig.next().open()
}

/** Returns the values of a point read, or the kind of its failure. */
function readPoint({ log, clock }: LogRig, offset: number, bytesMax = 1): { found: string; isAsync: boolean } {
  let values: string[] = []
  const reading = log.readBorrowed(offset, log.endOffset, bytesMax, (bytes): undefined => {
    values = decodeBatchValues(bytes).map(({ value }) => value)
  })
  const isAsync = reading instanceof Promise
  const { kind } = isAsync ? clock.run(reading) : reading
  return { found: kind === 'lent' ? values.join() : kind, isAsync }
}

const MIXED_VALUES = Array.from({ length: 60 }, (_, i) => `${i}`.padEnd(i % 20 === 7 ? 50_000 : 150 * i, 'v'))
const DESCENDING = [...MIXED_VALUES.keys()].toReversed()

test('a flipped bit fails a point read only if it is in the requested batch, also when the bytes are cached', () => {
  const batchBytes = LogRig.fresh().append('v0').length
  for (let byte = 0; byte < 4 * batchBytes; byte++) {
    const rig = openColdLog(['v0', 'v1', 'v2', 'v3'])
    rig.disk.flip(rig.log.segments.list[0].path, byte, byte % 8)
    for (const offset of [2, 2, 1, 0, 3])
      expect(readPoint(rig, offset).found).toBe(Math.floor(byte / batchBytes) === offset ? 'damaged' : `v${offset}`)
  }
})

test('a repeated point read does not use the file', () => {
  const rig = openColdLog(MIXED_VALUES)
  for (const offset of DESCENDING) readPoint(rig, offset)
  const file = rig.log.segments.list[0].file()
  file.write(new Uint8Array(file.size()), 0)
  for (const offset of DESCENDING)
    expect(readPoint(rig, offset)).toEqual({ found: MIXED_VALUES[offset], isAsync: false })
})

test('point reads stay within the cache budget, and load an evicted range off the event loop', () => {
  const rig = openColdLog(MIXED_VALUES, 100_000)
  for (const offset of DESCENDING) {
    expect(readPoint(rig, offset).found).toBe(MIXED_VALUES[offset])
    expect(rig.world.recent!.usedBytes).toBeWithin(1, 100_001)
  }
  expect(readPoint(rig, 59).isAsync).toBe(true)
  rig.clock.run(rig.log.close())
  expect(rig.world.recent!.usedBytes).toBe(0)
})

test('a point read does not return cached batches that a truncation has replaced', () => {
  const rig = openColdLog(['a', 'b', 'c', 'd'])
  expect(readPoint(rig, 1, 1_000).found).toBe('b,c,d')
  rig.clock.run(rig.log.truncateTo(2))
  for (const value of ['x', 'y', 'z']) rig.append(value)
  rig.settle()
  expect([1, 2].map((offset) => readPoint(rig, offset, 1_000).found)).toEqual(['b', 'x,y,z'])
})

test('a segment ignores the bytes of a point read that was in flight during a truncation', () => {
  const rig = openColdLog(['a', 'b', 'c', 'd'])
  const [segment] = rig.log.segments.list
  const loaded = rig.disk.contentOf(segment.path).slice()
  rig.clock.run(rig.log.truncateTo(2))
  segment.cachePointRead(rig.world.recent!, loaded, 0)
  for (const value of ['x', 'y']) rig.append(value)
  rig.settle()
  expect(readPoint(rig, 1, 1_000).found).toBe('b')
})

test('a segment does not cache a point read that completes after its deletion', () => {
  const rig = openColdLog(['a'])
  const [segment] = rig.log.segments.list
  const loaded = rig.disk.contentOf(segment.path).slice()
  segment.remove()
  segment.cachePointRead(rig.world.recent!, loaded, 0)
  expect(segment.findPointRead(0, 1)).toBeNull()
})

test('a point read does not cache a large batch', () => {
  const rig = openColdLog(['v'.repeat(200_000)])
  expect(readPoint(rig, 0).found).toHaveLength(200_000)
  expect(rig.world.recent!.usedBytes).toBeLessThan(200_000)
})

test('a point read does not cache a range that the file returned only in part', () => {
  const rig = openColdLog(['a', 'b'])
  const [segment] = rig.log.segments.list
  segment.file().truncate(segment.bytes - 1)
  expect(readPoint(rig, 0).found).toBe('a')
  expect(rig.world.recent!.usedBytes).toBe(0)
})

test('a point read does not skip to an intact batch that has the wrong base offset', () => {
  const rig = openColdLog(['a', 'b', 'c', 'd'])
  const [segment] = rig.log.segments.list
  const batchBytes = segment.bytes / 4
  segment.file().write(rig.disk.contentOf(segment.path).slice(3 * batchBytes), batchBytes)
  expect(readPoint(rig, 1).found).toBe('damaged')
})

test('replacing a cached range frees the old entry, whose eviction then keeps the new entry', () => {
  const budget = new RecentWritesCache(8_192)
  const cache = new PointReadCache(budget)
  cache.add(new Uint8Array(100), 0)
  cache.add(new Uint8Array(200), 0)
  expect(budget.usedBytes).toBe(200)
  // This budget holds two entries, so the third evicts the replaced one.
  cache.add(new Uint8Array(100), 200)
  expect(cache.at(0)).toHaveLength(200)
})
