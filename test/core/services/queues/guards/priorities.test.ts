// The order in which a queue serves its priority levels. `../job-options.test.ts` has the oracle.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { priorityOfPartition } from '../../../../../src/core/foundation/base/index.ts'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import { QueueRecordPrefetcher } from '../../../../../src/core/services/queues/delivery/queue-record-prefetcher.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { QueueRig } from '../queue-rig.ts'
import { RELEASE } from './guard-rig.ts'

class LevelRig extends QueueRig {
  static with(settings: Partial<QueueSettings> = {}): LevelRig {
    return new LevelRig().start().create('jobs', 3, { priorities: 3 }).put(settings)
  }

  send(priority: number, count: number, key?: string): this {
    const records = Array.from({ length: count }, () => ({ value: `${priority}`, key }))
    this.produce('jobs', records, { partition: null, jobOptions: { priority } })
    return this
  }

  /** Completes single jobs, and returns their levels as digits. */
  take(count: number, pauseMs = 0): string {
    return Array.from({ length: count }, () => {
      const jobs = this.receive(1)
      this.settle(jobs)
      this.pass(pauseMs)
      return priorityOfPartition(3, jobs[0].partition)
    }).join('')
  }
}

afterEach(() => mock.restore())

test('an unread job goes before the ready jobs of later levels, and a response has one level', () => {
  const rig = LevelRig.with().send(3, 2).send(2, 1)
  rig.settle([...rig.receive(9), ...rig.receive(1)], RELEASE)
  const responses = [1, 2, 3].map((turn) => (turn === 1 ? rig.send(1, 2) : rig).receive(9).map(({ value }) => value))
  expect(responses.map((values) => values.join(''))).toEqual(['11', '2', '33'])
})

test('receivers that share a round never get two jobs of a key', () => {
  const rig = LevelRig.with({ order: 'key', paused: true }).send(1, 1, 'key').send(2, 1, 'key').send(3, 1, 'other')
  const waiting = [1, 2, 3].map(() => rig.receiving(1, { waitMs: 1_000 }))
  rig.put({ paused: false })
  const priorities = rig.run(Promise.all(waiting)).map((reply) => 'parts' in reply && reply.parts.at(0)?.priority)
  expect(priorities).toEqual([1, 3, undefined])
})

test.each([
  [[2, 1], '123112311231'],
  [[1], '123123123123'],
  [[1, 1, 2], '123312331233'],
])('the weights %j give the order %s', (weights, order) => {
  expect(LevelRig.with({ weights }).send(1, 9).send(2, 9).send(3, 9).take(12)).toBe(order)
})

test('a level saves no turns while it has no jobs', () => {
  const rig = LevelRig.with({ weights: [1] }).send(3, 20)
  rig.take(10)
  expect(rig.send(1, 9).take(7)).toMatch(/^1{1,2}(31)+3?$/)
})

test('a level is starved after 30 seconds of being passed over, until it is served or has a weight', () => {
  const rig = LevelRig.with().send(1, 9).send(3, 2)
  const isStarved = (): boolean => rig.describe().limitedBy === 'priority'
  rig.take(3, 10_000)
  expect(isStarved()).toBe(false)
  rig.take(2, 10_000)
  expect(isStarved()).toBe(true)
  expect(rig.put({ weights: [1] }).describe().limitedBy).not.toBe('priority')
  expect([rig.put({ weights: [] }).take(5), isStarved()]).toEqual(['11113', false])
})

test('a level is not starved by the deliveries before it had jobs', () => {
  const rig = LevelRig.with().send(1, 9)
  rig.take(5, 10_000)
  rig.send(3, 1).take(2, 1_000)
  expect(rig.describe().limitedBy).toBe('workers')
})

test('retries and unread jobs take turns within a level, whatever waits in another', () => {
  const failure = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const
  const orderOf = (rig: LevelRig): number[] =>
    Array.from({ length: 6 }, () => {
      const jobs = rig.receive(1)
      rig.settle(jobs, failure)
      return jobs[0].offset
    })
  const alone = orderOf(LevelRig.with({ attemptsMax: 100 }).send(1, 3))
  expect(new Set(alone).size).toBe(3)
  const rig = LevelRig.with({ attemptsMax: 100 }).send(3, 1)
  rig.settle(rig.receive(1), failure)
  expect(orderOf(rig.send(1, 3))).toEqual(alone)
})

test('waits for an urgent job that is on its way from another broker', () => {
  const rig = LevelRig.with().send(3, 1)
  rig.settle(rig.receive(1), RELEASE)
  const notArrived = spyOn(QueueRecordPrefetcher.prototype, 'findUnread').mockResolvedValue(null)
  spyOn(QueueRecordPrefetcher.prototype, 'waitForRemoteRecords').mockImplementation(async () =>
    notArrived.mockRestore(),
  )
  expect(rig.send(1, 1).take(1)).toBe('1')
})

test('delivers the jobs that reuse the offsets of a level after a power loss', () => {
  const rig = new LevelRig().start().create('jobs', 3, { priorities: 3, flush: 'os' }).put({}).send(1, 5)
  rig.take(5)
  expect(rig.crash(loseAllUnsynced).send(1, 2).send(3, 1).take(3)).toBe('113')
})

test('passes the jobs that a trim has removed from a level before they were read', () => {
  const rig = LevelRig.with().send(1, 1)
  rig.take(1)
  rig.send(1, 3).run(rig.broker.trim('jobs', 1, 4))
  expect(rig.receive(1)).toEqual([])
  expect(rig.describe().places.find(({ partition }) => partition === 1)).toMatchObject({ nextOffset: 4 })
})

test('serves a later level if the jobs of an urgent one do not arrive', () => {
  const rig = LevelRig.with().send(3, 1)
  rig.settle(rig.receive(1), RELEASE)
  spyOn(QueueRecordPrefetcher.prototype, 'findUnread').mockResolvedValue(null)
  expect(rig.send(1, 1).take(1)).toBe('3')
})

test('does not wait for another broker if a level has a ready job or nothing unread', () => {
  const rig = LevelRig.with({ order: 'key' }).send(3, 2, 'key')
  rig.settle([...rig.receive(1), ...rig.receive(1)])
  const wait = spyOn(QueueRecordPrefetcher.prototype, 'waitForRemoteRecords')
  expect([rig.take(1), wait.mock.calls.length]).toEqual(['3', 0])
})

test('receivers that share a round get the levels in their order', () => {
  const rig = LevelRig.with({ paused: true }).send(1, 1).send(3, 3).send(2, 3)
  const waiting = Array.from({ length: 7 }, () => rig.receiving(1, { waitMs: 1_000 }))
  rig.put({ paused: false })
  const priorities = rig.run(Promise.all(waiting)).map((reply) => 'parts' in reply && reply.parts.at(0)?.priority)
  expect(priorities.join('')).toBe('1222333')
})

test('reads a level that is not known to have unread jobs, if no other has any', () => {
  const rig = LevelRig.with().send(1, 1).send(1, 1)
  spyOn(QueueRecordPrefetcher.prototype, 'hasUnreadIn').mockReturnValue(false)
  expect(rig.receive(9)).toHaveLength(2)
})
