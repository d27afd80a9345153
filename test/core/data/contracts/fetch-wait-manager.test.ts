import { expect, test } from 'bun:test'
import { FetchWaitManager, FetchWaitList } from '../../../../src/core/data/contracts/fetch-wait-manager.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { SimClock } from '../../../sim/clock.ts'

test.each([
  [300, 1],
  [1_024, 1],
  [1, 32],
])(
  'when one record wakes many waiting fetches that each cover %d partitions, at most %d fetches resume per event-loop tick',
  async (partitions, perTurnMax) => {
    const clock = new SimClock()
    const turns: (() => void)[] = []
    clock.yieldToEventLoop = (run) => void turns.push(run)
    const waiting = new FetchWaitManager(clock, new Timers(clock), {
      quietSinceMs: -Infinity,
      afterRound: () => () => {},
    })
    const rooms = Array.from({ length: partitions }, () => new FetchWaitList())
    const wakes = Array.from({ length: 300 }, () => waiting.wait(rooms, Infinity, () => {}))

    waiting.wake(rooms[0])
    const resumed: number[] = []
    for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
      const before = waiting.count
      turn()
      resumed.push(before - waiting.count)
    }
    expect(Math.max(...resumed)).toBe(perTurnMax)
    expect(new Set(await Promise.all(wakes))).toEqual(new Set(['advanced']))
  },
)

test('wide fetches start one per tick, and neither their starts nor their wake-ups delay a narrow fetch', async () => {
  const clock = new SimClock()
  const turns: (() => void)[] = []
  clock.yieldToEventLoop = (run) => void turns.push(run)
  const waiting = new FetchWaitManager(clock, new Timers(clock), {
    quietSinceMs: -Infinity,
    afterRound: () => () => {},
  })
  const lists = Array.from({ length: 300 }, () => new FetchWaitList())
  const events: string[] = []
  for (let i = 0; i < 10; i++) {
    void waiting.whenMayStart(lists.length)?.then(() => events.push('wide start'))
    void waiting.wait(lists, Infinity, () => {}).then(() => events.push('wide wake'))
  }
  void waiting.wait([lists[0]], Infinity, () => {}).then(() => events.push('narrow wake'))
  waiting.wake(lists[0])
  expect(waiting.whenMayStart(1)).toBeNull()
  for (const turn of turns.splice(0)) turn()
  await Promise.resolve()
  expect(events).toEqual(['wide start', 'wide wake', 'narrow wake'])
})
