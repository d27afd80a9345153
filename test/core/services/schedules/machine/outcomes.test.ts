// Tests which schedule ids a full coordinator forgets.

import { expect, test } from 'bun:test'
import { limits } from '../../../../../src/core/foundation/base/index.ts'
import { ScheduleMachine } from '../../../../../src/core/services/schedules/machine/schedule-machine.ts'

test('a busy topic evicts only its own ids until it is level with another, and its window is reported', () => {
  const machine = new ScheduleMachine(0)
  const { outcomes } = machine
  let place = 0
  const deliver = (topicId: string, thousands: number): void => {
    for (let round = 0; round < thousands; round++) {
      const evicted = outcomes.selectEvicted(1_000)
      for (let i = 0; i < 1_000; i++, place++)
        machine.apply({ kind: 'ended', place, topicId, id: `id${place}`, endedAt: place, partition: 0 }, 0)
      for (const position of evicted) machine.apply({ kind: 'removed', place: position }, 0)
    }
  }
  deliver('quiet', 2)
  deliver('busy', 60)
  expect([outcomes.size, machine.positionOfId('quiet', 'id0')]).toEqual([limits.SCHEDULED_ENDED_MAX, 0])
  expect(['quiet', 'busy'].map((topic) => outcomes.shortenedWindowMs(topic, place))).toEqual([null, 48_000])
  deliver('quiet', 40)
  expect([...outcomes.values()].filter(({ topicId }) => topicId === 'busy')).toHaveLength(24_500)
})
