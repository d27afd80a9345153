// Tests which records compaction retains and removes, and that it does not disturb concurrent operations on the log.

import { expect, test } from 'bun:test'
import type { CompactionOptions } from '../../../../src/core/storage/log/compact/compactor.ts'
import type { LogReadResult } from '../../../../src/core/storage/log/index.ts'
import { keepAllUnsynced } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { testSeeds } from '../../../sim/seeds.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import {
  type KeyedBatchInput,
  type KeyedRecordInput,
  KeyedLogModel,
  readKeyedBatches,
  decodeKeyedRecords,
} from './keyed-log-model.ts'
import { TEST_LOG_CONFIG, TEST_LOG_FOLDER, LogRig } from './log-rig.ts'
import { TEST_TIMEOUT_MS } from '../../../support/test-timeout.ts'

const DAY_MS = 86_400_000
const COMPACTED_CONFIG = {
  ...TEST_LOG_CONFIG,
  segmentBytes: 600,
  cleanup: 'compact',
  deleteRetentionMs: DAY_MS,
} as const

function compact(rig: LogRig, options: Partial<CompactionOptions> = {}): string | null {
  return rig.clock.run(rig.log.compactor.run({ upTo: rig.durableEnd, identityMs: DAY_MS, ...options }))
}

/** Returns the end offset of the last segment that is eligible for compaction. */
function compactableEnd(rig: LogRig): number {
  return rig.log.compactor.sealedBelow(rig.durableEnd).at(-1)?.end ?? rig.log.startOffset
}

/** Compacts both the log and the reference model. */
function compactLogAndModel(rig: LogRig, twin: KeyedLogModel, options: Partial<CompactionOptions> = {}): void {
  const upTo = compactableEnd(rig)
  const now = Math.max(rig.clock.now(), rig.log.appendedAtMax)
  const end = compact(rig, options)
  expect(end === 'done' || end === null).toBe(true)
  if (end === 'done') twin.compact(upTo, now, rig.config.deleteRetentionMs)
}

function randomBatch(random: SimRandom, serial: number, keys: number): KeyedBatchInput {
  const records = Array.from({ length: random.int(1, 6) }, (_, i): KeyedRecordInput => {
    const number = random.int(1, keys)
    // Compaction stores short keys verbatim and hashes long ones.
    const key = random.chance(0.1) ? null : random.chance(0.5) ? `k${number}` : `a longer key, number ${number}`
    const isTombstone = key !== null && random.chance(0.2)
    return {
      key,
      value: isTombstone ? null : `${serial}.${i} ${'x'.repeat(random.pick([0, 30, 200]))}`,
      tags: random.chance(0.3) ? [random.pick(['a', 'b', 'c'])] : [],
    }
  })
  return {
    records,
    compression: random.pick(['none', 'none', 'gzip', 'zstd'] as const),
    ...(random.chance(0.3) ? { producer: { id: random.int(1, 3), sequence: serial } } : null),
    ...(random.chance(0.2) ? { requestKey: serial % 250 } : null),
  }
}

test('compaction keeps the latest record of each key at its original offset', () => {
  const rig = LogRig.fresh(COMPACTED_CONFIG)
  const twin = new KeyedLogModel()
  for (let i = 0; i < 60; i++) twin.append(rig, { records: [{ key: `k${i % 5}`, value: `${i} ${'x'.repeat(50)}` }] })
  rig.settle()
  const bytes = rig.log.bytes
  compactLogAndModel(rig, twin)
  twin.check(rig, 0)
  expect(rig.log.bytes).toBeLessThan(bytes / 3)
  expect(
    rig.disk.list(TEST_LOG_FOLDER).filter((name) => !/^(\d{20}\.(log|index)|durable|epochs|compacted)$/.test(name)),
  ).toEqual([])
  const again = rig.next().open()
  twin.check(again, 0)
})

test('compaction is due when the new data is as large as the compacted data, or when tombstones expire', () => {
  const rig = LogRig.fresh({ ...COMPACTED_CONFIG, segmentMs: 1_000 })
  const twin = new KeyedLogModel()
  const isDue = () => rig.log.compactor.isDue(rig.durableEnd)
  const fill = (count: number, prefix: string): void => {
    for (let i = 0; i < count; i++) twin.append(rig, { records: [{ key: `${prefix}${i}`, value: 'x'.repeat(400) }] })
    rig.settle()
  }
  expect(isDue()).toBe(false)
  fill(10, 'first')
  expect(isDue()).toBe(true)
  compactLogAndModel(rig, twin)
  expect(isDue()).toBe(false)
  fill(5, 'more')
  expect(isDue()).toBe(false)
  fill(6, 'and more')
  expect(isDue()).toBe(true)
  twin.append(rig, { records: [{ key: 'first3', value: null }] })
  rig.settle()
  rig.clock.pass(1_000)
  rig.clock.run(rig.log.maintain())
  compactLogAndModel(rig, twin)
  twin.check(rig, 0)
  expect(twin.view().has('first3')).toBe(false)
  expect([...twin.records()].some(({ key }) => key === 'first3')).toBe(true)
  rig.clock.pass(DAY_MS - 1_000)
  expect(isDue()).toBe(false)
  rig.clock.pass(1_000)
  expect(isDue()).toBe(true)
  compactLogAndModel(rig, twin)
  twin.check(rig, 0)
  expect([...twin.records()].some(({ key }) => key === 'first3')).toBe(false)
  expect(isDue()).toBe(false)
  rig.config = { ...rig.config, cleanup: 'delete' }
  rig.log.configure(rig.config)
  fill(60, 'any')
  expect(isDue()).toBe(false)
})

test('compaction backs off exponentially and loses no records if the disk is full', () => {
  const rig = LogRig.fresh(COMPACTED_CONFIG)
  const twin = new KeyedLogModel()
  for (let i = 0; i < 40; i++) twin.append(rig, { records: [{ key: `k${i % 5}`, value: `${i} ${'x'.repeat(80)}` }] })
  rig.settle()
  const isDue = () => rig.log.compactor.isDue(rig.durableEnd)
  for (const waitMs of [60_000, 120_000, 240_000]) {
    rig.disk.totalBytes = rig.disk.usedBytes + 600
    expect(compact(rig)).toBe('no-space')
    twin.check(rig, 0)
    expect(rig.disk.list(TEST_LOG_FOLDER).some((name) => name.endsWith('.compacting'))).toBe(false)
    expect(isDue()).toBe(false)
    rig.clock.pass(waitMs - 1)
    expect(isDue()).toBe(false)
    rig.clock.pass(1)
    expect(isDue()).toBe(true)
  }
  rig.disk.totalBytes = Number.POSITIVE_INFINITY
  compactLogAndModel(rig, twin)
  twin.check(rig, 0)
})

test('compaction reports a corrupt batch and does not run again on that log', () => {
  const rig = LogRig.fresh(COMPACTED_CONFIG)
  for (let i = 0; i < 40; i++) {
    new KeyedLogModel().append(rig, { records: [{ key: `k${i % 5}`, value: `${i} ${'x'.repeat(80)}` }] })
  }
  rig.clock.run(rig.log.close())
  const disk = rig.disk.kill()
  disk.flip(rig.log.segments.list[2].path, 300, 3)
  const found = rig.next(disk).open()
  expect(compact(found)).toBe('unreadable')
  expect(found.log.damage).not.toBeNull()
  expect(compact(found)).toBeNull()
  expect(found.log.compactor.isDue(found.durableEnd)).toBe(false)
})

test('after a trim, compaction either reports a corrupt byte for repair or is not stopped by it', () => {
  const outcomes = new Set<string | null>()
  for (let position = 0; position < 1_500; position += 23) {
    const rig = LogRig.fresh({ ...COMPACTED_CONFIG, segmentBytes: 2_000 })
    for (let i = 0; i < 30; i++) {
      const records = [`k${i}`, 'shared'].map((key) => ({ key, value: 'x'.repeat(40) }))
      new KeyedLogModel().append(rig, { records })
    }
    rig.settle()
    rig.clock.run(rig.log.trim(9))
    rig.clock.run(rig.log.close())
    const disk = rig.disk.kill()
    disk.flip(rig.log.segments.list[0].path, position, 3)
    const found = rig.next(disk).open()
    const outcome = compact(found)
    outcomes.add(outcome)
    if (found.log.damage !== null) continue
    expect({ position, outcome }).toEqual({ position, outcome: 'done' })
    const reopened = found.next(found.disk.kill()).open()
    const keys = readKeyedBatches(reopened).flatMap(({ records }) => records.map(({ key }) => key))
    for (let i = 5; i < 30; i++) expect(keys).toContain(`k${i}`)
    expect(reopened.log.damage).toBeNull()
  }
  expect(outcomes).toEqual(new Set(['done', 'unreadable']))
})

test('with retention enabled, compaction merges segments only if they span at most segmentMs', () => {
  const config = {
    ...COMPACTED_CONFIG,
    cleanup: 'both',
    segmentMs: 1_000,
    segmentBytes: 100_000,
    retentionMs: 10_000,
  } as const
  const rig = LogRig.fresh(config)
  const twin = new KeyedLogModel()
  for (let second = 0; second < 9; second++) {
    for (let i = 0; i < 3; i++) {
      twin.append(rig, { records: [{ key: `${second} ${i}`, value: 'x' }] })
      rig.settle()
      rig.clock.pass(400)
    }
    rig.clock.run(rig.log.maintain())
  }
  compactLogAndModel(rig, twin)
  twin.check(rig, 0)
  const spans = rig.log.segments.list.map(({ firstAppendedAt, lastAppendedAt }) => lastAppendedAt - firstAppendedAt)
  expect(spans.length).toBeGreaterThan(5)
  expect(Math.max(...spans.filter((ms) => !Number.isNaN(ms)))).toBeLessThanOrEqual(1_000)
  rig.clock.pass(6_000)
  rig.clock.run(rig.log.maintain())
  expect(rig.log.startOffset).toBeGreaterThan(3)
  expect(rig.log.startOffset).toBeLessThan(27)
})

const HISTORIES = Number(process.env.NARU_COMPACTION_RUNS ?? 4)

test(`the compacted log matches the reference model in ${HISTORIES} random histories`, () => {
  for (const seed of testSeeds(HISTORIES)) {
    try {
      runRandomHistory(seed)
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error })
    }
  }
})

function runRandomHistory(seed: number): void {
  const random = new SimRandom(seed, 'history')
  const deleteRetentionMs = random.pick([1_000, DAY_MS])
  let rig = LogRig.fresh({
    ...COMPACTED_CONFIG,
    segmentBytes: random.int(300, 4000),
    deleteRetentionMs,
    segmentMs: 50_000,
  })
  const identityMs = random.pick([5_000, DAY_MS])
  const twin = new KeyedLogModel()
  const keys = random.pick([3, 20, 200])
  let serial = 0
  for (let step = 0; step < 25; step++) {
    for (let batches = random.int(1, 15); batches > 0; batches--) twin.append(rig, randomBatch(random, serial++, keys))
    rig.settle()
    rig.clock.pass(random.int(0, 3_000))
    if (random.chance(0.15)) rig.epoch++
    if (random.chance(0.03)) {
      const to = random.int(0, rig.log.endOffset + 10)
      rig.clock.run(rig.log.resetTo(to))
      rig.durableEnd = to
      twin.batches = []
    }
    if (random.chance(0.2)) rig.clock.run(rig.log.maintain())
    if (random.chance(0.1)) rig.clock.run(rig.log.trim(random.int(rig.log.startOffset, rig.durableEnd)))
    if (random.chance(0.2)) {
      if (random.chance(0.5)) rig.clock.run(rig.log.close())
      const disk = rig.disk.kill()
      if (random.chance(0.5)) disk.lose(`${TEST_LOG_FOLDER}/epochs`)
      if (random.chance(0.2)) disk.lose(`${TEST_LOG_FOLDER}/compacted`)
      rig = rig.next(disk).open()
    }
    if (random.chance(0.4)) compactLogAndModel(rig, twin, { identityMs, slotsMax: random.pick([64, 1 << 20]) })
    twin.check(rig, rig.log.appendedAtMax - identityMs)
  }
}

test('compaction replaces long ranges of removed records with a few small empty batches', () => {
  const rig = LogRig.fresh({ ...COMPACTED_CONFIG, segmentBytes: 4 << 20, segmentMs: 1_000 })
  const twin = new KeyedLogModel()
  for (let i = 0; i < 18; i++) {
    const records = Array.from({ length: 9_000 }, (_, at) => ({ key: 'k', value: `${i}.${at}` }))
    twin.append(rig, { records })
  }
  rig.settle()
  expect(compact(rig)).toBeNull()
  rig.clock.pass(1_000)
  rig.clock.run(rig.log.maintain())
  expect(compact(rig)).toBe('done')
  const batches = readKeyedBatches(rig)
  expect(batches.map(({ base, last, records }) => [base, last, records.length])).toEqual([
    [0, 62_999, 0],
    [63_000, 125_999, 0],
    [126_000, 152_999, 0],
    [153_000, 161_999, 1],
  ])
  expect(rig.log.bytes).toBeLessThan(500)
  // Read from the middle of a range that has no records.
  const read = rig.read(70_000, rig.log.endOffset, 1)
  expect(read).toMatchObject({ kind: 'batches', nextOffset: 126_000 })
})

interface PendingRead {
  from: number
  read: LogReadResult | null
}

test.each([
  ['small segments', 500, 40],
  ['segments with an index', 150_000, 14_000],
])(
  'reads and timestamp lookups during compaction return either the old or the new data: %s',
  (_, segmentBytes, bytes) => {
    const made = LogRig.fresh({ ...COMPACTED_CONFIG, segmentBytes })
    const twin = new KeyedLogModel()
    for (let i = 0; i < 24; i++) {
      twin.append(made, {
        records: [0, 1].map((at) => ({ key: `k${(i * 7 + at) % 9}`, value: `${i} ${'x'.repeat(bytes)}` })),
      })
      made.settle()
      made.clock.pass(10)
    }
    made.clock.run(made.log.close())
    const random = new SimRandom(3, 'reads')
    const appended = new Map([...twin.records()].map((record) => [record.offset, record]))
    const times = new Map(twin.batches.map(({ base, appendedAt }) => [base, appendedAt]))
    for (let at = 1, isThrough = false; !isThrough; at += 5) {
      const disk = made.disk.kill()
      for (const path of disk.paths()) if (path.endsWith('.index') && at % 2 === 0) disk.lose(path)
      const rig = made.next(disk).open()
      const { log, clock } = rig
      const latest = twin.view()
      const reads: PendingRead[] = []
      const lookups: { ms: number; found: number | null }[] = []
      let calls = 0
      disk.onCall = () => {
        if (++calls !== at && calls !== at + 3) return
        for (let i = 0; i < 4; i++) {
          const pending: PendingRead = { from: random.int(0, log.endOffset - 1), read: null }
          reads.push(pending)
          // Copy the bytes, because the next read reuses the buffer.
          void Promise.resolve(log.read(pending.from, log.endOffset, random.pick([1, 300, 5_000, 60_000]))).then(
            (read) => {
              pending.read = read.kind === 'batches' ? { ...read, bytes: read.bytes.slice() } : read
            },
          )
          const lookup: (typeof lookups)[0] = { ms: times.get(random.pick([...times.keys()]))!, found: null }
          lookups.push(lookup)
          void log.offsetAtTime(lookup.ms).then((found) => (lookup.found = found))
        }
      }
      expect(compact(rig)).toBe('done')
      isThrough = calls < at
      clock.runAll()
      for (const { from, read } of reads) {
        if (read?.kind !== 'batches') throw new Error(`at call ${at}, from ${from}: ${JSON.stringify(read)}`)
        expect(read.nextOffset).toBeGreaterThan(from)
        const found = decodeKeyedRecords(read.bytes).filter(({ offset }) => offset >= from)
        for (const record of found) expect(record).toEqual(appended.get(record.offset)!)
        for (const { key, value, offset } of appended.values()) {
          if (offset < from || offset >= read.nextOffset || latest.get(key!) !== `${offset} ${value}`) continue
          expect(found.some((record) => record.offset === offset)).toBe(true)
        }
      }
      for (const { ms, found } of lookups) {
        const first = [...times].find(([, appendedAt]) => appendedAt >= ms)![0]
        expect(found).toBeLessThanOrEqual(first)
        expect(times.get(found!) === undefined || found === first || isRangeEmpty(rig, found!, first)).toBe(true)
      }
      expect(log.damage).toBeNull()
      twin.checkShape(rig, readKeyedBatches(rig), 0)
      twin.checkShape(rig, readKeyedBatches(rig.next().open()), 0)
    }
  },
  TEST_TIMEOUT_MS,
)

/** Returns true if no record remains in the offset range [`from`, `to`). */
function isRangeEmpty(rig: LogRig, from: number, to: number): boolean {
  return readKeyedBatches(rig).every(({ records }) => records.every(({ offset }) => offset < from || offset >= to))
}

test('a flipped bit or truncation in a compacted segment is always reported as corruption', () => {
  const rig = LogRig.fresh({ ...COMPACTED_CONFIG, segmentBytes: 900 })
  const twin = new KeyedLogModel()
  for (let i = 0; i < 40; i++) {
    const records = [0, 1].map((at) => ({ key: `k${(i * 5 + at) % 11}`, value: `${i} ${'x'.repeat(20)}` }))
    twin.append(rig, { records, ...(i % 3 === 0 ? { producer: { id: 4, sequence: i } } : null) })
  }
  rig.settle()
  compactLogAndModel(rig, twin)
  rig.clock.run(rig.log.close())
  const [path] = rig.log.segments.list.map((segment) => segment.path)
  const whole = rig.disk.contentOf(path)
  for (let at = 0; at < whole.length; at++) {
    for (const isCut of [false, true]) {
      const disk = rig.disk.kill()
      if (isCut) disk.replace(path, whole.slice(0, at))
      else disk.flip(path, at, at % 8)
      const found = rig.next(disk).open()
      const { values, gaps } = found.readAll()
      expect(gaps.length).toBeGreaterThan(0)
      expect(found.log.damage).not.toBeNull()
      for (const { offset, value } of twin.records()) {
        if (gaps.some(([from, to]) => offset >= from && offset < to)) values.delete(offset)
        else if (values.get(offset) !== value) throw new Error(`byte ${at}: another value at ${offset}`)
        else values.delete(offset)
      }
      expect(values.size).toBe(0)
      expect(compact(found)).toBeNull()
    }
  }
})

test('recovery keeps the original segments if their compacted replacement is corrupt', () => {
  const rig = LogRig.fresh(COMPACTED_CONFIG)
  const twin = new KeyedLogModel()
  for (let i = 0; i < 30; i++) twin.append(rig, { records: [{ key: `k${i % 4}`, value: `${i} ${'x'.repeat(70)}` }] })
  rig.settle()
  let swap = ''
  rig.disk.onCall = ({ kind, path }) => {
    if (kind === 'rename' && path.endsWith('.compacting')) swap = path
    if (kind === 'sync-folder' && swap !== '') rig.disk.die()
  }
  expect(() => compact(rig)).toThrow()
  for (const disk of [rig.disk.kill(), rig.disk.powerLoss(keepAllUnsynced)]) {
    const path = disk.paths().find((one) => one.endsWith('.swap'))!
    disk.flip(path, 70, 0)
    const found = rig.next(disk).open()
    expect([...found.readAll().values.keys()]).toEqual(Array.from({ length: 30 }, (_, offset) => offset))
    expect(found.log.damage).toBeNull()
  }
})

test('resetting the log at any point during compaction discards the compaction output', () => {
  for (let at = 1, isThrough = false; !isThrough; at += 3) {
    const rig = LogRig.fresh(COMPACTED_CONFIG)
    const twin = new KeyedLogModel()
    const fill = (): void => {
      for (let i = 0; i < 30; i++)
        twin.append(rig, { records: [{ key: `k${i % 4}`, value: `${i} ${'x'.repeat(70)}` }] })
      rig.settle()
    }
    fill()
    let calls = 0
    let resetting: Promise<void> | null = null
    rig.disk.onCall = () => {
      if (++calls === at) resetting = rig.log.resetTo(0)
    }
    const end = compact(rig)
    isThrough = resetting === null
    if (resetting !== null) rig.clock.run(resetting)
    rig.disk.onCall = null
    if (!isThrough) {
      expect(['done', 'stopped']).toContain(end!)
      rig.durableEnd = 0
      twin.batches = []
    }
    rig.epoch++
    fill()
    if (!isThrough) compactLogAndModel(rig, twin)
    else expect(compact(rig)).toBe('done')
    if (!isThrough) twin.check(rig, 0)
  }
})

test('compaction rewrites a batch of several records that is already above the usual size limit', () => {
  const rig = LogRig.fresh(COMPACTED_CONFIG)
  const twin = new KeyedLogModel()
  for (let i = 0; i < 4; i++)
    twin.append(rig, {
      records: [
        { key: `k${i}`, value: 'x'.repeat(500) },
        { key: `k${i - 1}`, value: null },
        { key: `other${i}`, value: null },
      ],
    })
  rig.settle()
  expect(withLimits({ BATCH_BYTES_MAX: 100 }, () => compact(rig))).toBe('done')
})

test('compacts a log that was trimmed near the end of a batch with many keys', () => {
  const rig = LogRig.fresh({ ...TEST_LOG_CONFIG, cleanup: 'compact' })
  const model = new KeyedLogModel()
  for (const prefix of ['a', 'b']) {
    model.append(rig, { records: Array.from({ length: 500 }, (_, i) => ({ key: `${prefix}${i}`, value: 'v' })) })
    rig.settle()
  }
  rig.clock.run(rig.log.trim(490))
  rig.clock.run(rig.log.compactor.run({ upTo: 500, identityMs: 0 }))
  expect([rig.log.compactor.cleanEnd, rig.readAll().values.size]).toEqual([500, 510])
})
