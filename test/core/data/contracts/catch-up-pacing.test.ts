// Tests the pacing of lagging readers: they run one at a time, and pause between time slices while appends are in
// progress.

import { expect, test } from 'bun:test'
import {
  CATCH_UP_READER_PACING,
  ARCHIVE_READER_PACING,
  type ReaderPacing,
  ReaderScheduler,
} from '../../../../src/core/data/contracts/reader-scheduler.ts'
import type { Clock } from '../../../../src/core/foundation/ports/index.ts'

const STEPS_PER_READER = 2
const STEP_MS = 0.6

/**
 * Runs two steps for each reader, and returns the reader name and start time of every step. Appends are acknowledged at
 * multiples of `answeredMs`.
 */
async function traceReaderSteps(
  names: readonly string[],
  quietSinceMs: number,
  pace: ReaderPacing = CATCH_UP_READER_PACING,
  answeredMs = Infinity,
): Promise<string> {
  let nowMs = 0
  const due: (() => void)[] = []
  const alarms = new Set<{ readonly atMs: number; readonly wake: () => void }>()
  const clock: Pick<Clock, 'monotonic' | 'yieldToEventLoop' | 'wakeAt'> = {
    monotonic: () => nowMs,
    yieldToEventLoop: (run) => void due.push(run),
    wakeAt(atMs, wake) {
      const alarm = { atMs, wake }
      alarms.add(alarm)
      return () => void alarms.delete(alarm)
    },
  }
  const afterRound = (run: () => void): (() => void) =>
    answeredMs === Infinity ? () => {} : clock.wakeAt(Math.ceil(nowMs / answeredMs) * answeredMs, run)
  const turns = new ReaderScheduler(clock, { quietSinceMs, afterRound }, pace)
  const steps: string[] = []
  for (const name of names)
    void (async () => {
      for (let step = 0; step < STEPS_PER_READER; step++) {
        await turns.next()
        steps.push(`${name}${nowMs.toFixed(1)}`)
        nowMs += STEP_MS
      }
    })()
  for (;;) {
    const run = due.shift()
    const [alarm] = run === undefined ? [...alarms].sort((a, b) => a.atMs - b.atMs) : []
    if (alarm !== undefined) {
      alarms.delete(alarm)
      nowMs = Math.max(nowMs, alarm.atMs)
    }
    const next = run ?? alarm?.wake
    if (next === undefined) return steps.join(' ')
    next()
    for (let i = 0; i < 5; i++) await Promise.resolve()
  }
}

test('consumers that are catching up are served in round-robin order without pauses if no records are being appended', async () => {
  expect(await traceReaderSteps(['a', 'b', 'c'], -Infinity)).toBe('a0.0 b0.6 c1.2 a1.8 b2.4 c3.0')
})

test('while records are being appended, lagging consumers pause for 1 ms after they have together spent 1 ms reading', async () => {
  expect(await traceReaderSteps(['a', 'b', 'c'], Infinity)).toBe('a1.0 b1.6 c3.2 a3.8 b5.4 c6.0')
})

test('while records are being appended, one archive read runs right after each acknowledged append', async () => {
  expect(await traceReaderSteps(['a', 'b', 'c'], Infinity, ARCHIVE_READER_PACING, 5)).toBe(
    'a5.0 b10.0 c15.0 a20.0 b25.0 c30.0',
  )
})

test('reads from the archive are no longer throttled shortly after the last append', async () => {
  expect(await traceReaderSteps(['a', 'b', 'c'], -10, ARCHIVE_READER_PACING)).toBe(
    'a10.0 b10.6 c11.2 a11.8 b12.4 c13.0',
  )
})
