// Tests the in-memory cache of recent writes. It must return the same batches as the file and stay within one budget
// shared by all logs.

import { expect, test } from 'bun:test'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { RecentWritesCache } from '../../../../src/core/storage/log/index.ts'
import { batchBytesOf } from '../../../../src/core/storage/record/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { TEST_LOG_CONFIG, LogRig } from './log-rig.ts'

const SIZES = [10, 70_000, 300, 3_000, 66_000, 66_000, 20, 20]

function openRigWithCache(recentBytesMax: number): LogRig {
  const rig = new LogRig(new SimDisk(new SimClock()), { ...TEST_LOG_CONFIG, segmentBytes: 200_000 })
  rig.recentBytesMax = recentBytesMax
  return rig.open()
}

/** Appends batches of mixed sizes and flushes after every third, so that some share a write. */
function fill(rig: LogRig, rounds: number, between: () => unknown = () => {}): void {
  for (let i = 0; i < rounds * SIZES.length; i++) {
    rig.append(`${i} ${'v'.repeat(SIZES[i % SIZES.length])}`)
    if (i % 3 !== 0) continue
    rig.settle()
    between()
  }
  rig.settle()
}

/** Overwrites the segment files with zeros without notifying the log. */
function overwriteFiles(rig: LogRig): void {
  for (const { path } of rig.log.segments.list) {
    const file = rig.disk.open(path, 'write')
    file.write(new Uint8Array(file.size()), 0)
    file.close()
  }
}

test('cached reads of any size and offset match the file contents without reading the file', () => {
  const rig = openRigWithCache(10_000_000)
  fill(rig, 3)
  const ofFile = rig.next(rig.disk)
  ofFile.recentBytesMax = 0
  const sizes = [1, 400, 64_000, 140_000, 1_000_000]
  const expected = digestAllReads(ofFile.open(), sizes)
  overwriteFiles(rig)
  expect(digestAllReads(rig, sizes)).toEqual(expected)
})

const hashOf = (bytes: Uint8Array): string => String(Bun.hash(bytes))

/**
 * Reads from every offset with each size and returns a digest per read. Asserts that borrowed bytes equal the owned
 * bytes, which may take several reads.
 */
function digestAllReads(rig: LogRig, sizes: readonly number[]): string[] {
  const { endOffset } = rig.log
  const found: string[] = []
  for (let from = 0; from < endOffset; from++) {
    for (const bytesMax of sizes) {
      let lent = { next: -1, hash: '' }
      const lending = rig.log.readBorrowed(from, endOffset, bytesMax, (bytes, next): undefined => {
        lent = { next, hash: hashOf(bytes) }
      })
      if (lending instanceof Promise) rig.clock.run(lending)
      found.push(`${from} ${bytesMax}: ${lent.next} ${lent.hash}`)
      const pieces: Uint8Array[] = []
      for (let next = from; next < lent.next;) {
        const read = rig.read(next, lent.next, bytesMax)
        if (read.kind !== 'batches') throw new Error(`${read.kind} at ${next}`)
        pieces.push(read.bytes)
        next = read.nextOffset
      }
      expect(hashOf(concatBytes(pieces))).toBe(lent.hash)
    }
  }
  return found
}

test('the recent-writes cache stays within its budget and evicts the oldest batches', () => {
  const rig = openRigWithCache(150_000)
  const writes = rig.world.recent!
  fill(rig, 4, () => rig.read(0))
  expect(writes.usedBytes).toBeLessThanOrEqual(150_000)
  expect(writes.usedBytes).toBeGreaterThan(60_000)
  overwriteFiles(rig)
  expect(rig.read(0).kind).toBe('damaged')
  expect(rig.read(rig.log.endOffset - 1).kind).toBe('batches')
})

test.each([
  ['is still unread caches nothing', false, 'damaged'],
  ['is then read resumes caching', true, 'batches'],
] as const)('after the write cache has filled up without being read, a log that %s', (_, isRead, kind) => {
  const rig = openRigWithCache(150_000)
  fill(rig, 4)
  if (isRead) expect(rig.readAll().values.size).toBe(4 * SIZES.length)
  const { endOffset } = rig.log
  rig.append('v'.repeat(70_000))
  rig.settle()
  overwriteFiles(rig)
  expect(rig.read(endOffset).kind).toBe(kind)
})

test('large batches appended in one tick are written with one write per segment', () => {
  const rig = openRigWithCache(0)
  const values = Array.from({ length: 5 }, (_, i) => String(i).repeat(60_000))
  let writeCount = 0
  rig.disk.onCall = ({ kind, path }) => {
    if (kind === 'write' && path.endsWith('.log')) writeCount++
  }
  for (const value of values) rig.append(value)
  rig.settle()
  expect(writeCount).toBe(2)
  expect(rig.log.segments.list.map(({ base }) => base)).toEqual([0, 3])
  expect([...rig.next(rig.disk).open().readAll().values.values()]).toEqual(values)
})

test('the recent-writes cache drops truncated batches and is released when the log is idle or closed', () => {
  const rig = openRigWithCache(1_000_000)
  rig.append('one')
  rig.append('two')
  rig.append('three')
  rig.clock.run(rig.log.truncateTo(1))
  rig.append('second')
  rig.settle()
  expect([...rig.readAll().values.values()]).toEqual(['one', 'second'])
  digestAllReads(rig, [1, 1_000])
  const writes = rig.world.recent!
  expect(writes.usedBytes).toBeGreaterThan(0)
  rig.clock.run(rig.log.maintain())
  rig.clock.run(rig.log.maintain())
  expect(writes.usedBytes).toBe(0)
  rig.append('third')
  rig.settle()
  rig.clock.run(rig.log.close())
  expect(writes.usedBytes).toBe(0)
})

test('caching a batch does not keep a reference to the larger buffer that contains the batch', () => {
  const rig = openRigWithCache(1_000_000)
  const batch = rig.append('v'.repeat(70_000))
  rig.settle()
  const writes = new RecentWritesCache(1_000_000)
  const [segment] = rig.log.segments.list
  const whole = new Uint8Array(4 * batch.length)
  whole.set(batch)
  segment.clearCache()
  segment.cacheWrite(writes, whole.subarray(0, batchBytesOf(whole, 0)), 0, true)
  expect(writes.usedBytes).toBe(batch.length)
  expect(segment.readCached(0, batch.length, null)!).toEqual(batch)
})
