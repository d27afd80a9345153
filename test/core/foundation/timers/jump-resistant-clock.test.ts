import { expect, test } from 'bun:test'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { JumpResistantClock } from '../../../../src/core/foundation/timers/jump-resistant-clock.ts'
import { SimClock } from '../../../sim/clock.ts'
import { EventRecorder } from '../../storage/log/log-rig.ts'
import { BrokerRig } from '../../../support/broker-rig.ts'

const DAY_MS = 24 * 3_600_000
const TEN_YEARS_MS = 3_650 * DAY_MS

function createSteadyClock() {
  const clock = new SimClock()
  const events = new EventRecorder()
  return { clock, events, believed: new JumpResistantClock(clock, events) }
}

for (const byMs of [TEN_YEARS_MS, DAY_MS, 2_000, -2_000, -DAY_MS]) {
  test(`the broker clock ignores a wall clock jump of ${byMs} ms that is reverted after 300 ms, and logs one event`, () => {
    const { clock, events, believed } = createSteadyClock()
    clock.wallOffsetMs += byMs
    for (let i = 0; i < 30; i++) {
      clock.pass(10)
      expect(believed.now()).toBe(clock.now() - byMs)
    }
    clock.wallOffsetMs -= byMs
    expect(believed.now()).toBe(clock.now())
    expect(events.list).toEqual([{ event: 'clock-jumped', fields: { byMs, believedInMs: 30_000 } }])
  })

  test(`the broker clock adopts the new time 30 seconds after the wall clock jumps by ${byMs} ms`, () => {
    const { clock, events, believed } = createSteadyClock()
    clock.wallOffsetMs += byMs
    for (let i = 0; i < 30; i++) {
      expect(believed.now()).toBe(clock.now() - byMs)
      clock.pass(1_000)
    }
    expect(believed.now()).toBe(clock.now())
    expect(events.of('clock-followed')).toEqual([{ byMs }])
    expect(events.of('clock-jumped')).toHaveLength(1)
  })
}

test('the broker clock advances steadily while the wall clock keeps jumping back and forth', () => {
  const { clock, believed } = createSteadyClock()
  const start = clock.now()
  for (let i = 0; i < 120; i++) {
    clock.wallOffsetMs += i % 2 === 0 ? DAY_MS : -2 * DAY_MS
    clock.pass(1_000)
    expect(believed.now()).toBe(start + (i + 1) * 1_000)
  }
})

test('the broker clock follows small wall clock adjustments without logging an event', () => {
  const { clock, events, believed } = createSteadyClock()
  for (let i = 0; i < 1_000; i++) {
    clock.wallOffsetMs += 20
    clock.pass(1_000)
    expect(believed.now()).toBe(clock.now())
  }
  expect(events.list).toEqual([])
})

test('an append during a brief ten-year clock jump does not affect later timestamps, time lookups or retention', () => {
  const rig = new BrokerRig().start().create('t', 1, { retentionMs: 3_600_000, segmentMs: 1_800_000 })
  rig.produce('t', ['a'])
  rig.clock.wallOffsetMs += TEN_YEARS_MS
  rig.pass(100)
  rig.produce('t', ['b'])
  rig.pass(200)
  rig.clock.wallOffsetMs -= TEN_YEARS_MS
  rig.pass(1_000)
  const { partitions } = rig.produce('t', ['c'])
  expect(partitions[0].appendedAt).toBeLessThanOrEqual(rig.clock.now())
  expect(rig.complaints).toContain('clock-jumped')
  expect(rig.complaints).not.toContain('log-clock-ahead')
  const route = rig.broker.routeOf('t')
  if (!(route instanceof TopicRoutingTable)) throw new Error(route.kind)
  const replica = route.replicas[0]
  expect(rig.run(Promise.resolve(replica.offsetAtTime(rig.clock.now() + 1)))).toBe(3)
  rig.pass(3_000_000)
  expect(replica.startOffset).toBe(0)
  rig.pass(6_000_000)
  expect(replica.startOffset).toBe(3)
})
