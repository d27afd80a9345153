import { expect, test } from 'bun:test'
import { AccessMetadataRefresher } from '../../../src/edge/auth/access-metadata-refresher.ts'
import { SimClock } from '../../sim/clock.ts'

test('concurrent access checks share one metadata refresh, and a later check waits for the next refresh', async () => {
  const clock = new SimClock()
  const asked: number[] = []
  let answer = (): void => {}
  const latest = new AccessMetadataRefresher(clock, () => {
    asked.push(clock.monotonic())
    return new Promise<void>((resolve) => (answer = resolve))
  })
  const known: string[] = []
  const ask = (name: string): void => void latest.refresh().then(() => known.push(name))
  for (const name of ['a', 'b', 'c']) ask(name)
  await clock.run(Promise.resolve())
  expect(asked).toEqual([0])
  // A refresh is already in flight, but its result may predate this call.
  ask('d')
  answer()
  await clock.run(new Promise<void>((resolve) => void clock.wakeAt(10, resolve)))
  expect([asked, known]).toEqual([[0], ['a', 'b', 'c']])
  // The second refresh never completes, so the wait times out.
  await clock.run(latest.refresh())
  expect([asked, known]).toEqual([
    [0, 20],
    ['a', 'b', 'c', 'd'],
  ])
  expect(clock.monotonic()).toBe(1_020)
})
