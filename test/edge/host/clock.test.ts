import { expect, spyOn, test } from 'bun:test'
import { systemClock } from '../../../src/edge/host/index.ts'

test('wakeAt never fires before the due time', async () => {
  for (const delay of [0, 0.4, 1.7, 3.2]) {
    const due = systemClock.monotonic() + delay
    await new Promise<void>((resolve) => systemClock.wakeAt(due, resolve))
    expect(systemClock.monotonic()).toBeGreaterThanOrEqual(due)
  }
})

test('wakeAt does not fire after it is cancelled', async () => {
  let woken = false
  const due = systemClock.monotonic() + 2
  systemClock.wakeAt(due, () => (woken = true))()
  await new Promise<void>((resolve) => systemClock.wakeAt(due + 3, resolve))
  expect(woken).toBe(false)
})

test('wakeAt caps the timer at the maximum setTimeout delay if the due time is months away', () => {
  const timers = spyOn(globalThis, 'setTimeout')
  try {
    systemClock.wakeAt(systemClock.monotonic() + 90 * 86_400_000, () => {})()
    expect(timers.mock.calls.map((call) => call[1])).toEqual([2 ** 31 - 1])
  } finally {
    timers.mockRestore()
  }
})

test('a callback deferred to the next event-loop tick runs after synchronous code and microtasks', async () => {
  const order: string[] = []
  await new Promise<void>((resolve) => {
    systemClock.yieldToEventLoop(() => {
      order.push('next')
      resolve()
    })
    queueMicrotask(() => order.push('microtask'))
    order.push('now')
  })
  expect(order).toEqual(['now', 'microtask', 'next'])
})
