// Tests verifying a log and repairing its corrupt batches from another replica.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { isSegmentPath, type LogConfig, type RepairSourceReplica } from '../../../../src/core/storage/log/index.ts'
import { SimRandom } from '../../../sim/random.ts'
import { randomPowerLossPolicy } from '../../../sim/disk.ts'
import { buildLogBatch, TEST_LOG_CONFIG, LogRig } from './log-rig.ts'

const SMALL_SEGMENT_CONFIG: LogConfig = { ...TEST_LOG_CONFIG, segmentBytes: 400 }

test('log repair fixes a flipped bit at any byte of the log and restores the original files exactly', () => {
  const source = createReplica()
  const rig = createReplica()
  for (const path of segmentsOf(rig)) {
    for (let byte = 0; byte < rig.disk.contentOf(path).length; byte++) {
      rig.disk.flip(path, byte, byte % 8)
      expect(verify(rig), `${path} at ${byte}`).toBe(1)
      expect(repair(rig, source), `${path} at ${byte}`).toBe(true)
      expect(rig.disk.contentOf(path)).toEqual(source.disk.contentOf(path))
    }
  }
  rig.append('after')
  rig.settle()
  expect(verify(rig)).toBe(0)
})

test('verification reads the disk even if the batches are cached in memory', () => {
  const rig = createReplica({ recentBytesMax: 1 << 20 })
  rig.disk.flip(segmentsOf(rig).at(-1)!, 90, 0)
  expect(rig.readAll().gaps).toEqual([])
  expect(verify(rig)).toBe(1)
})

test('log repair drops the corrupt bytes that a point read has cached', () => {
  const rig = createReplica({ recentBytesMax: 1 << 20 })
  const [segment] = rig.log.segments.list
  rig.disk.flip(segment.path, 85, 0)
  expect(verify(rig)).toBe(1)
  segment.cachePointRead(rig.world.recent!, rig.disk.contentOf(segment.path).slice(), 0)
  expect(repair(rig, createReplica())).toBe(true)
  expect(segment.findPointRead(0, 1)).toBeNull()
})

test('log repair copies intact batches from a partly corrupt replica and gets the remaining batch from a second replica', () => {
  const [rig, first, second] = [createReplica(), createReplica(), createReplica()]
  const [a, b] = segmentsOf(rig)
  for (const path of [a, b]) rig.disk.flip(path, 85, 0)
  first.disk.flip(a, 85, 1)
  second.disk.flip(b, 85, 1)
  expect(verify(rig)).toBe(2)
  expect(repair(rig, first)).toBe(false)
  expect(rig.log.damages.length).toBe(1)
  expect(repair(rig, first, second)).toBe(true)
  expect(rig.readAll().values).toEqual(createReplica().readAll().values)
})

test.each([
  ['a different leader epoch', 5, { epochShift: 1 }],
  ['different content of the same size', 85, { prefix: 'w' }],
  ['a different size', 5, { prefix: 'longer' }],
])('repair rejects a replacement batch with %s', (_, byte, difference) => {
  const rig = createReplica()
  const [path] = segmentsOf(rig)
  rig.disk.flip(path, byte, 0)
  const before = rig.disk.contentOf(path).slice()
  verify(rig)
  expect(repair(rig, createReplica(difference))).toBe(false)
  expect(rig.disk.contentOf(path)).toEqual(before)
})

test('repair rejects a replacement batch that was corrupted in transit', () => {
  const rig = createReplica()
  rig.disk.flip(segmentsOf(rig)[0], 85, 0)
  verify(rig)
  const bytes = createReplica().disk.contentOf(segmentsOf(rig)[0]).slice()
  bytes[84] ^= 1
  const source: RepairSourceReplica = { nodeId: 2, read: () => Promise.resolve({ bytes, anchorEpoch: 0 }) }
  expect(rig.clock.run(rig.log.repairer.repair(rig.log.damage!, [source], () => {}))).toBe(false)
})

test.each(['truncated', 'deleted'])('restores a sealed segment that was %s while the broker was down', (how) => {
  const stopped = createReplica()
  stopped.clock.run(stopped.log.close())
  const path = segmentsOf(stopped)[1]
  if (how === 'deleted') stopped.disk.lose(path)
  else stopped.disk.replace(path, stopped.disk.contentOf(path).slice(0, 120))
  const rig = stopped.next().open()
  expect(verify(rig)).toBe(1)
  expect(repair(rig, createReplica())).toBe(true)
  const restarted = rig.next().open()
  expect(verify(restarted)).toBe(0)
  expect(restarted.readAll().values).toEqual(createReplica().readAll().values)
})

test('log repair restores a corrupt range of 9 MB from another replica', () => {
  const large = { config: { ...TEST_LOG_CONFIG, segmentBytes: 64 << 20 }, prefix: 'x'.repeat(900_000) }
  const [rig, source] = [createReplica(large), createReplica(large)]
  const [path] = segmentsOf(rig)
  rig.disk.replace(path, rig.disk.contentOf(path).slice().fill(0, 1_000_000, 10_000_000))
  expect(verify(rig)).toBe(1)
  expect(repair(rig, source)).toBe(true)
  expect(Buffer.from(rig.disk.contentOf(path)).equals(source.disk.contentOf(path))).toBe(true)
})

test('repair of a compacted log accepts only a replacement of exactly the same size', () => {
  const compacted = { config: { ...SMALL_SEGMENT_CONFIG, cleanup: 'compact' } } as const
  const rig = createReplica(compacted)
  const [first, second] = segmentsOf(rig)
  rig.disk.flip(first, 85, 0)
  verify(rig)
  expect(repair(rig, createReplica(compacted))).toBe(true)
  rig.disk.replace(second, rig.disk.contentOf(second).slice(0, 120))
  const restarted = rig.next().open()
  verify(restarted)
  expect(repair(restarted, createReplica(compacted))).toBe(false)
})

test('a power loss at any disk call during a repair corrupts no other batch, and the repair can be repeated', () => {
  const source = createReplica()
  const { values } = source.readAll()
  for (let dieAt = 1, hasDied = true; hasDied; dieAt++) {
    const rig = createReplica()
    rig.disk.flip(segmentsOf(rig)[1], 130, 0)
    verify(rig)
    const [{ offset, nextReadableOffset }] = rig.log.damages
    const firstCall = rig.disk.calls
    rig.disk.onCall = (_, number) => {
      if (number === firstCall + dieAt) rig.disk.die()
    }
    void rig.log.repairer.repair(rig.log.damage!, [sourceOf(source)], () => {}).catch(() => {})
    do drainMicrotasks()
    while (rig.clock.world.step())
    hasDied = rig.disk.isDead
    const restarted = rig.next(rig.disk.powerLoss(randomPowerLossPolicy(new SimRandom(dieAt, 'repair')))).open()
    const { gaps } = restarted.readAll()
    expect(gaps).toEqual(hasDied && gaps.length > 0 ? [[offset, nextReadableOffset]] : [])
    expect(repair(restarted, source)).toBe(true)
    expect(restarted.readAll().values).toEqual(values)
  }
})

/** Creates a replica with twelve batches in two leader epochs. Equal options produce identical files. */
function createReplica({
  config = SMALL_SEGMENT_CONFIG,
  prefix = 'v',
  epochShift = 0,
  recentBytesMax = 0,
} = {}): LogRig {
  const fresh = LogRig.fresh(config)
  fresh.recentBytesMax = recentBytesMax
  const rig = fresh.next().open()
  for (let n = 0; n < 12; n++) {
    rig.epoch = (n < 6 ? 0 : 2) + epochShift
    rig.log.append(buildLogBatch([`${prefix}${n}`], n, 1_000 + n, rig.epoch))
    rig.settle()
  }
  return rig
}

function segmentsOf(rig: LogRig): string[] {
  return rig.disk.paths().filter(isSegmentPath).sort()
}

/** Returns the number of corrupt ranges. */
function verify(rig: LogRig): number {
  for (let offset: number | null = 0; offset !== null;)
    offset = rig.clock.run(rig.log.repairer.verify(offset)).nextOffset
  return rig.log.damages.length
}

/** Reads everything in advance, because each rig has its own clock. */
function sourceOf(rig: LogRig): RepairSourceReplica {
  const reads = Array.from({ length: rig.log.endOffset }, (_, offset) => rig.read(offset))
  return {
    nodeId: 2,
    read: (offset, anchorOffset) => {
      const read = reads[offset]
      const anchorEpoch = anchorOffset < rig.log.endOffset ? rig.log.epochAt(anchorOffset) : -1
      return Promise.resolve(read.kind === 'batches' ? { bytes: read.bytes, anchorEpoch } : null)
    },
  }
}

function repair(rig: LogRig, ...others: LogRig[]): boolean {
  const sources = others.map(sourceOf)
  const { log } = rig
  log.clearDamage(log.damages.filter((damage) => rig.clock.run(log.repairer.repair(damage, sources, () => {}))))
  return log.damage === null
}
