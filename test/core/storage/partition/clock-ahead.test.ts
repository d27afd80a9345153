// Tests a log with timestamps from a clock that was years ahead. The clock is corrected either while the log is open or
// before it is reopened.

import { describe, expect, test } from 'bun:test'
import { PartitionRig } from './partition-bench.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const TEN_YEARS_MS = 10 * 365 * 24 * HOUR_MS

/** Appends three records at the current time and one ten years ahead, then corrects the clock. */
function createLogWithFutureTimestamp(retentionMs = -1): PartitionRig {
  const bench = new PartitionRig({ segmentMs: HOUR_MS, retentionMs }).open()
  for (const value of ['a', 'b', 'c']) bench.append([value])
  bench.settle()
  bench.clock.wallOffsetMs += TEN_YEARS_MS
  bench.append(['ahead'])
  bench.settle()
  bench.clock.wallOffsetMs -= TEN_YEARS_MS
  return bench
}

function advanceWithMaintenance(bench: PartitionRig, ms: number): void {
  for (let passed = 0; passed < ms; passed += 10 * MINUTE_MS) {
    bench.clock.pass(10 * MINUTE_MS)
    bench.run(bench.partition.maintain())
  }
}

function offsetAt(bench: PartitionRig, ms: number): number {
  return bench.run(Promise.resolve(bench.partition.offsetAtTime(ms)))
}

function appendAndCommit(bench: PartitionRig, value: string): { baseOffset: number; appendedAt: number } {
  const outcome = bench.append([value])
  if (outcome.kind !== 'appended') throw new Error(outcome.kind)
  bench.settle()
  return outcome
}

for (const [when, prepare] of [
  ['while the partition is open', (bench: PartitionRig) => (bench.run(bench.partition.maintain()), bench)],
  ['before a restart', (bench: PartitionRig) => bench.reopen()],
  ['before a crash', (bench: PartitionRig) => bench.crash()],
] as const) {
  describe(`when the clock is set back ten years ${when}`, () => {
    test('if the log has a timestamp in the future, append timestamps still advance at the rate of the clock, also across restarts', () => {
      const bench = prepare(createLogWithFutureTimestamp())
      const first = appendAndCommit(bench, 'd')
      bench.clock.pass(5 * MINUTE_MS)
      const second = appendAndCommit(bench, 'e')
      expect(second.appendedAt - first.appendedAt).toBeGreaterThanOrEqual(5 * MINUTE_MS)
      bench.reopen()
      bench.clock.pass(5 * MINUTE_MS)
      const third = appendAndCommit(bench, 'f')
      expect(third.appendedAt - first.appendedAt).toBeGreaterThanOrEqual(10 * MINUTE_MS)
      expect(third.appendedAt - first.appendedAt).toBeLessThan(11 * MINUTE_MS)
    })

    test('after a fast clock is set back, an offset lookup by timestamp interprets the timestamp according to the corrected clock', () => {
      const bench = prepare(createLogWithFutureTimestamp())
      const beforeMs = bench.nowMs
      bench.clock.pass(MINUTE_MS)
      const { baseOffset } = appendAndCommit(bench, 'd')
      bench.clock.pass(MINUTE_MS)
      expect(offsetAt(bench, bench.nowMs)).toBe(baseOffset + 1)
      expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
      bench.reopen()
      expect(offsetAt(bench, bench.nowMs)).toBe(baseOffset + 1)
      expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
      expect(offsetAt(bench, beforeMs - HOUR_MS)).toBe(0)
    })

    test('if the log has a timestamp in the future, segments still roll and retention deletes records neither early nor late', () => {
      const bench = prepare(createLogWithFutureTimestamp(24 * HOUR_MS))
      appendAndCommit(bench, 'd')
      advanceWithMaintenance(bench, 20 * HOUR_MS)
      appendAndCommit(bench, 'e')
      expect(bench.partition.startOffset).toBe(0)
      expect(bench.partition.segmentCount).toBeGreaterThan(1)
      bench.reopen()
      advanceWithMaintenance(bench, 3 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(0)
      advanceWithMaintenance(bench, 2 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(5)
      advanceWithMaintenance(bench, 20 * HOUR_MS)
      expect(bench.partition.startOffset).toBe(6)
    })
  })
}

test('a partition recomputes the difference between its timestamps and the wall clock if the file that stores it is missing or corrupt', () => {
  for (const hurt of [(path: string, bench: PartitionRig) => bench.disk.remove(path), corruptFile]) {
    const bench = createLogWithFutureTimestamp(24 * HOUR_MS)
    appendAndCommit(bench, 'd')
    bench.run(bench.partition.close())
    const path = bench.disk.paths().find((name) => name.endsWith('/ahead'))!
    hurt(path, bench)
    bench.leaderEpoch++
    bench.open()
    appendAndCommit(bench, 'e')
    bench.clock.pass(MINUTE_MS)
    expect(offsetAt(bench, bench.nowMs)).toBe(6)
    advanceWithMaintenance(bench, 26 * HOUR_MS)
    expect(bench.partition.startOffset).toBe(6)
  }
})

test('append timestamps follow the wall clock again once it passes the newest log timestamp, even if the clock is set back a second time', () => {
  const bench = createLogWithFutureTimestamp()
  appendAndCommit(bench, 'd')
  bench.clock.wallOffsetMs += 2 * TEN_YEARS_MS
  expect(appendAndCommit(bench, 'e').appendedAt).toBe(bench.nowMs)
  bench.clock.wallOffsetMs -= TEN_YEARS_MS
  bench.reopen()
  bench.clock.pass(MINUTE_MS)
  const { baseOffset } = appendAndCommit(bench, 'f')
  bench.clock.pass(MINUTE_MS)
  expect(offsetAt(bench, bench.nowMs - 90_000)).toBe(baseOffset)
})

function corruptFile(path: string, bench: PartitionRig): void {
  const file = bench.disk.open(path, 'write')
  file.write(new Uint8Array([1, 2, 3, 4]), 6)
  file.close()
}
