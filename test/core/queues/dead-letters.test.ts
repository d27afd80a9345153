// The copies of dead records, where their coordinator is cut off from the others for a moment, or has no room.

import { expect, spyOn, test } from 'bun:test'
import { DeadLetters, type DeadLettersContext } from '../../../src/core/queues/dead-letters.ts'
import type { FeedCoordinator } from '../../../src/core/queues/queue-feed.ts'
import { RecordCopier } from '../../../src/core/redelivery/record-copier.ts'
import { Timers } from '../../../src/core/timers/index.ts'
import type { QueueName } from '../../../src/core/queues/index.ts'
import { SimClock } from '../../sim/clock.ts'

test('a broker that is refused by itself asks again, and does not leave the dead where they are', () => {
  const clock = new SimClock()
  const name = { topicId: 'aaaaaaaaaaaaaaaaaaaa', queue: 'q' } as QueueName
  let asked = 0
  const death = { partition: 0, name: 'd', lease: 'l', records: new Map([[1, { attempts: 1, reason: null }]]) }
  const queue = { name, record: { settings: { deadLetter: 'dead' } }, deaths: () => (asked < 3 ? [death] : []) }
  const coordinator = {
    queue: () => queue,
    submit: () => {
      asked++
      return Promise.resolve({ kind: 'not-coordinator', leader: null })
    },
  }
  const context = { timers: new Timers(clock), clock } as unknown as DeadLettersContext
  new DeadLetters(coordinator as unknown as FeedCoordinator, context).copy('q', name)
  clock.pass(5_000)
  expect(asked).toBe(3)
})

test('a broker whose disk has no room to note the copies waits before it tries again', () => {
  const clock = new SimClock()
  const name = { topicId: 'aaaaaaaaaaaaaaaaaaaa', queue: 'q' } as QueueName
  let notes = 0
  const death = { partition: 0, name: 'd', lease: 'l', records: new Map([[1, { attempts: 1, reason: null }]]) }
  const queue = { name, record: { settings: { deadLetter: 'dead' } }, deaths: () => (notes < 100 ? [death] : []) }
  const coordinator = {
    queue: () => queue,
    submit: ({ kind }: { kind: string }) => {
      if (kind === 'dead-copied') notes++
      return Promise.resolve({ kind: kind === 'describe' ? 'described' : 'no-space' })
    },
  }
  const fetchPath = { route: () => ({ topic: { name: 't' } }) }
  const context = { timers: new Timers(clock), clock, fetchPath } as unknown as DeadLettersContext
  const copy = spyOn(RecordCopier.prototype, 'copy').mockResolvedValue({ kind: 'done', gone: 0, refused: [] } as never)
  new DeadLetters(coordinator as unknown as FeedCoordinator, context).copy('q', name)
  clock.pass(1_000)
  copy.mockRestore()
  expect(notes).toBeWithin(2, 10)
})
