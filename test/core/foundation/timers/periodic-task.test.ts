import { expect, test } from 'bun:test'
import { PeriodicTask, Timers } from '../../../../src/core/foundation/timers/index.ts'
import { FakeClock, flushMicrotasks } from '../machine/fake-clock.ts'

/** Creates a task with an interval of 100 ms, and records the start time of each run. */
function createTask(run: () => Promise<void> | void) {
  const clock = new FakeClock()
  const startTimes: number[] = []
  const task = new PeriodicTask(new Timers(clock), 100, () => {
    startTimes.push(clock.nowMs)
    return run()
  })
  const advance = async (ms: number): Promise<void> => {
    await flushMicrotasks()
    for (let i = 0; i < ms; i++) clock.advance(1)
    await flushMicrotasks()
  }
  return { task, startTimes, advance }
}

test('a synchronous periodic task runs once per interval until it is closed', async () => {
  const { task, startTimes, advance } = createTask(() => {})
  task.start()
  await advance(350)
  await task.close()
  await advance(300)
  expect(startTimes).toEqual([100, 200, 300])
})

test('the interval of an asynchronous periodic task starts when the previous run ends', async () => {
  const run = Promise.withResolvers<void>()
  const { task, startTimes, advance } = createTask(() => run.promise)
  task.start()
  await advance(450)
  run.resolve()
  await advance(100)
  expect(startTimes).toEqual([100, 550])
})

test('closing a periodic task waits for the run in progress and prevents further runs', async () => {
  const run = Promise.withResolvers<void>()
  const { task, startTimes, advance } = createTask(() => run.promise)
  task.start()
  await advance(100)
  let hasClosed = false
  void task.close().then(() => (hasClosed = true))
  await advance(100)
  expect(hasClosed).toBe(false)
  run.resolve()
  await advance(300)
  expect(hasClosed).toBe(true)
  expect(startTimes).toEqual([100])
})

test('a periodic task that is closed before it starts never runs', async () => {
  const { task, startTimes, advance } = createTask(() => {})
  await task.close()
  task.start()
  await advance(300)
  expect(startTimes).toEqual([])
})
