// Tests copying records to the dead-letter topic while the queue coordinator is briefly disconnected from the other
// brokers or its disk is full.

import { expect, spyOn, test } from 'bun:test'
import {
  DeadLetterWriter,
  type DeadLetterWriterContext,
} from '../../../../src/core/services/queues/dead-letters/dead-letters.ts'
import type { QueueOperations } from '../../../../src/core/services/queues/queue-operations.ts'
import { RecordCopier } from '../../../../src/core/services/redelivery/record-copier.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import type { QueueId } from '../../../../src/core/services/queues/index.ts'
import { SimClock } from '../../../sim/clock.ts'

test('retries dead-letter copying if the local coordinator replies with not-coordinator', () => {
  const clock = new SimClock()
  const name = { topicId: 'aaaaaaaaaaaaaaaaaaaa', queue: 'q' } as QueueId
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
  const context = { timers: new Timers(clock), clock } as unknown as DeadLetterWriterContext
  new DeadLetterWriter(coordinator as unknown as QueueOperations, context).copy('q', name)
  clock.pass(5_000)
  expect(asked).toBe(3)
})

test('a queue backs off between dead-letter copy attempts if it cannot mark the records as copied because the disk is full', () => {
  const clock = new SimClock()
  const name = { topicId: 'aaaaaaaaaaaaaaaaaaaa', queue: 'q' } as QueueId
  let notes = 0
  const death = { partition: 0, name: 'd', lease: 'l', records: new Map([[1, { attempts: 1, reason: null }]]) }
  const queue = {
    name,
    partitions: new Map(),
    record: { settings: { deadLetter: 'dead' } },
    deaths: () => (notes < 100 ? [death] : []),
  }
  const coordinator = {
    queue: () => queue,
    submit: ({ kind }: { kind: string }) => {
      if (kind === 'dead-copied') notes++
      return Promise.resolve({ kind: kind === 'describe' ? 'described' : 'no-space' })
    },
  }
  const fetchPath = { route: () => ({ topic: { name: 't' } }) }
  const context = { timers: new Timers(clock), clock, fetchPath } as unknown as DeadLetterWriterContext
  const copy = spyOn(RecordCopier.prototype, 'copy').mockResolvedValue({ kind: 'done', gone: [], refused: [] } as never)
  new DeadLetterWriter(coordinator as unknown as QueueOperations, context).copy('q', name)
  clock.pass(1_000)
  copy.mockRestore()
  expect(notes).toBeWithin(2, 10)
})
