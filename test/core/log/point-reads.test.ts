// Tests small borrowed reads, which skip earlier batches without verifying them and cache the ranges that they load.

import { expect, test } from 'bun:test'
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
