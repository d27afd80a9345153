// Readers that are far behind go on one after the other, and rest between two turns while something is being appended.

import { expect, test } from 'bun:test'
import { BEHIND, HISTORY, type Pace, Turns } from '../../../src/core/contracts/turns.ts'
import type { Clock } from '../../../src/core/ports/index.ts'

const STEPS = 2
const STEP_MS = 0.6

/** Lets readers work for two steps each, and returns who began a step when. Appends are answered at whole multiples of `answeredMs`. */
async function stepsOf(
  names: readonly string[],
  quietSinceMs: number,
  pace: Pace = BEHIND,
  answeredMs = Infinity,
): Promise<string> {
  let nowMs = 0
  const due: (() => void)[] = []
  const alarms = new Set<{ readonly atMs: number; readonly wake: () => void }>()
  const clock: Pick<Clock, 'monotonic' | 'nextTurn' | 'wakeAt'> = {
    monotonic: () => nowMs,
    nextTurn: (run) => void due.push(run),
    wakeAt(atMs, wake) {
      const alarm = { atMs, wake }
      alarms.add(alarm)
      return () => void alarms.delete(alarm)
    },
  }
  const afterRound = (run: () => void): (() => void) =>
    answeredMs === Infinity ? () => {} : clock.wakeAt(Math.ceil(nowMs / answeredMs) * answeredMs, run)
  const turns = new Turns(clock, { quietSinceMs, afterRound }, pace)
  const steps: string[] = []
  for (const name of names)
    void (async () => {
      for (let step = 0; step < STEPS; step++) {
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

test('readers go on in line, and the next begins when the last has ended', async () => {
  expect(await stepsOf(['a', 'b', 'c'], -Infinity)).toBe('a0.0 b0.6 c1.2 a1.8 b2.4 c3.0')
})

test('while something is being appended they rest for a millisecond, after a millisecond of work together', async () => {
  expect(await stepsOf(['a', 'b', 'c'], Infinity)).toBe('a1.0 b1.6 c3.2 a3.8 b5.4 c6.0')
})

test('who reads the archive takes one step and rests longer, and goes on right behind an append that was answered', async () => {
  expect(await stepsOf(['a', 'b', 'c'], Infinity, HISTORY, 5)).toBe('a5.0 b10.0 c15.0 a20.0 b25.0 c30.0')
})

test('where nothing more is appended, who reads the archive does not rest for long', async () => {
  expect(await stepsOf(['a', 'b', 'c'], -10, HISTORY)).toBe('a10.0 b10.6 c11.2 a11.8 b12.4 c13.0')
})
