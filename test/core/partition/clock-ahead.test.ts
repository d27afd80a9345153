// Tests a log with timestamps from a clock that was years ahead. The clock is corrected either while the log is open or
// before it is reopened.

import { describe, expect, test } from 'bun:test'
import { PartitionBench } from './partition-bench.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const YEARS_MS = 10 * 365 * 24 * HOUR_MS

/** Appends three records at the current time and one ten years ahead, then corrects the clock. */
function stampedAhead(retentionMs = -1): PartitionBench {
  const bench = new PartitionBench({ segmentMs: HOUR_MS, retentionMs }).open()
  for (const value of ['a', 'b', 'c']) bench.append([value])
  bench.settle()
  bench.clock.wallOffsetMs += YEARS_MS
  bench.append(['ahead'])
  bench.settle()
  bench.clock.wallOffsetMs -= YEARS_MS
  return bench
}

function pass(bench: PartitionBench, ms: number): void {
  for (let passed = 0; passed < ms; passed += 10 * MINUTE_MS) {
    bench.clock.pass(10 * MINUTE_MS)
    bench.run(bench.partition.maintain())
  }
}

function offsetAt(bench: PartitionBench, ms: number): number {
  return bench.run(Promise.resolve(bench.partition.offsetAtTime(ms)))
}

function appended(bench: PartitionBench, value: string): { baseOffset: number; appendedAt: number } {
  const outcome = bench.append([value])
  if (outcome.kind !== 'appended') throw new Error(outcome.kind)
  bench.settle()
  return outcome
}

for (const [when, prepare] of [
  ['while it is open', (bench: PartitionBench) => (bench.run(bench.partition.maintain()), bench)],
  ['before a restart', (bench: PartitionBench) => bench.reopen()],
  ['before a crash', (bench: PartitionBench) => bench.crash()],
] as const) {
  describe(`when the clock is set back ten years ${when}`, () => {
    test('append timestamps keep advancing at the rate of the clock, also across restarts', () => {
      const bench = prepare(stampedAhead())
      const first = appended(bench, 'd')
      bench.clock.pass(5 * MINUTE_MS)
      const second = appended(bench, 'e')
      expect(second.appendedAt - first.appendedAt).toBeGreaterThanOrEqual(5 * MINUTE_MS)
      bench.reopen()
      bench.clock.pass(5 * MINUTE_MS)
      const third = appended(bench, 'f')
      expect(third.appendedAt - first.appendedAt).toBeGreaterThanOrEqual(10 * MINUTE_MS)
      expect(third.appendedAt - first.appendedAt).toBeLessThan(11 * MINUTE_MS)
    })

    test('a lookup by timestamp uses the corrected wall clock time', () => {
      const bench = prepare(stampedAhead())
      const beforeMs = bench.nowMs
      bench.clock.pass(MINUTE_MS)
      const { baseOffset } = appended(bench, 'd')
      bench.clock.pass(MINUTE_MS)
      expect(offsetAt(bench, bench.nowMs)).toBe(baseOffset + 1)
      expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
      bench.reopen()
      expect(offsetAt(bench, bench.nowMs)).toBe(baseOffset + 1)
      expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
      expect(offsetAt(bench, beforeMs - HOUR_MS)).toBe(0)
    })

    test('retention deletes records neither early nor late, and segments still roll', () => {
      const bench = prepare(stampedAhead(24 * HOUR_MS))
      appended(bench, 'd')
      pass(bench, 20 * HOUR_MS)
      appended(bench, 'e')
      expect(bench.partition.startOffset).toBe(0)
      expect(bench.partition.segmentCount).toBeGreaterThan(1)
      bench.reopen()
      pass(bench, 3 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(0)
      pass(bench, 2 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(5)
      pass(bench, 20 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(6)
    })
  })
}

test('recomputes the clock offset if the ahead file is missing or corrupt', () => {
  for (const hurt of [(path: string, bench: PartitionBench) => bench.disk.remove(path), spoil]) {
    const bench = stampedAhead(24 * HOUR_MS)
    appended(bench, 'd')
    bench.run(bench.partition.close())
    const path = bench.disk.paths().find((name) => name.endsWith('/ahead'))!
    hurt(path, bench)
    bench.leaderEpoch++
    bench.open()
    appended(bench, 'e')
    bench.clock.pass(MINUTE_MS)
    expect(offsetAt(bench, bench.nowMs)).toBe(6)
    pass(bench, 26 * HOUR_MS)
    expect(bench.partition.startOffset).toBe(6)
  }
})

test('uses the wall clock again once it overtakes the log, and detects a second backward jump', () => {
  const bench = stampedAhead()
  appended(bench, 'd')
  bench.clock.wallOffsetMs += 2 * YEARS_MS
  expect(appended(bench, 'e').appendedAt).toBe(bench.nowMs)
  bench.clock.wallOffsetMs -= YEARS_MS
  bench.reopen()
  bench.clock.pass(MINUTE_MS)
  const { baseOffset } = appended(bench, 'f')
  bench.clock.pass(MINUTE_MS)
  expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
})

function spoil(path: string, bench: PartitionBench): void {
  const file = bench.disk.open(path, 'write')
  file.write(new Uint8Array([1, 2, 3, 4]), 6)
  file.close()
}
