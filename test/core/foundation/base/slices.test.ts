import { expect, test } from 'bun:test'
import { forEachTimeSliced, TimeSlicer } from '../../../../src/core/foundation/base/index.ts'

test('TimeSlicer yields to the event loop during a long task but not during a short one', async () => {
  let nowMs = 0
  const turns: (() => void)[] = []
  const slices = new TimeSlicer({ monotonic: () => nowMs, yieldToEventLoop: (run) => void turns.push(run) })
  const work = async (pieces: number, pieceMs: number): Promise<void> => {
    for (let i = 0; i < pieces; i++) {
      nowMs += pieceMs
      await slices.pause()
    }
  }
  await work(3, 0.5)
  expect(turns).toHaveLength(0)
  let taken = 0
  let isDone = false
  // Two concurrent tasks share each yield.
  const both = Promise.all([work(100, 0.5), work(100, 0.5)]).then(() => (isDone = true))
  while (!isDone) {
    for (let i = 0; i < 1_000; i++) await Promise.resolve()
    expect(turns.length).toBeLessThan(2)
    const fromMs = nowMs
    turns.shift()?.()
    for (let i = 0; i < 1_000; i++) await Promise.resolve()
    expect(nowMs - fromMs).toBeLessThan(10)
    taken++
  }
  await both
  expect(taken).toBeGreaterThan(9)
})

test('inSlices yields after each time slice and visits items added during the iteration', async () => {
  let nowMs = 0
  let sinceMs = 0
  const yieldToEventLoop = (run: () => void): void => {
    expect(nowMs - sinceMs).toBeLessThan(3)
    sinceMs = nowMs
    setImmediate(run)
  }
  const items = new Set(Array.from({ length: 1_000 }, (_, i) => i))
  let visited = 0
  await forEachTimeSliced({ monotonic: () => nowMs, yieldToEventLoop }, items, (item) => {
    nowMs += 0.125
    visited++
    if (item === 500) items.add(1_000)
  })
  expect(visited).toBe(1_001)
  expect(sinceMs).toBeGreaterThan(0)
})
