// Priority levels, and the attempts and backoffs of single jobs.

import { expect, test } from 'bun:test'
import {
  type JobOptions,
  partitionOfPriority,
  priorityOfPartition,
} from '../../../../src/core/foundation/base/index.ts'
import type { QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { withDepartureCheck } from '../../../sim/queue/departure-check.ts'
import { SimRandom } from '../../../sim/random.ts'
import { PushRig, response } from './push-rig.ts'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from './queue-rig.ts'

const NACK = { kind: 'nack', delayMs: null, isDead: false, reason: 'down' } as const
const start = (settings: Partial<QueueSettings> = {}) =>
  new QueueRig().start().create('jobs', 3, { priorities: 3 }).put(settings)
const levelOf = ({ partition }: ReceivedQueueRecord): number => priorityOfPartition(3, partition)

function send(rig: QueueRig, jobOptions: JobOptions, count = 1, keyOf = (i: number) => `k${i}`) {
  const records = Array.from({ length: count }, (_, i) => ({ key: keyOf(i), value: keyOf(i) }))
  return rig.produce('jobs', records, { partition: null, jobOptions }).refusal
}

function take(rig: QueueRig, count: number): number[] {
  return Array.from({ length: count }, () => {
    const jobs = rig.receive(1)
    rig.settle(jobs)
    return levelOf(jobs[0])
  })
}

test('each level has its own partition, and the default level has the first', () => {
  for (let levels = 2; levels <= 8; levels++) {
    const priorities = Array.from({ length: levels }, (_, partition) => priorityOfPartition(levels, partition))
    expect(priorities.map((one) => partitionOfPriority(levels, one))).toEqual([...priorities.keys()])
    expect([Math.min(...priorities), Math.max(...priorities), partitionOfPriority(levels)]).toEqual([1, levels, 0])
  }
})

test.each<Partial<QueueSettings>>([
  {},
  { fair: true },
  { order: 'key' },
  { order: 'key', fair: true },
  { order: 'key', merge: true },
])(
  'no job overtakes a more urgent one whose key is free, with %j',
  (settings) =>
    withDepartureCheck(() => {
      const rig = start({ ...settings, backoffMs: [0], attemptsMax: 0, leaseMs: 3_600_000 })
      const random = new SimRandom(1, JSON.stringify(settings))
      const waiting = new Map<string, number>()
      const held: ReceivedQueueRecord[] = []
      for (let step = 0; step < 250 || waiting.size + held.length > 0; step++) {
        const action = step < 250 ? random.unit() : 0.3 + 0.4 * (step % 2)
        if (action < 0.3) {
          const [priority, count] = [random.int(1, 3), random.int(1, 4)]
          send(rig, { priority }, count, (i) => `${step}.${i}`)
          for (let i = 0; i < count; i++) waiting.set(`${step}.${i}`, priority)
        } else if (action < 0.65) {
          const urgent = Math.min(...waiting.values())
          const jobs = rig.receive(random.int(1, 3))
          expect(new Set(jobs.map(levelOf))).toEqual(new Set(waiting.size === 0 ? [] : [urgent]))
          for (const { value } of jobs) expect(waiting.delete(value)).toBe(true)
          held.push(...jobs)
        } else if (action < 0.98) {
          const [jobs, fails] = [held.splice(0, 3), step < 250 && random.chance(0.3)]
          rig.settle(jobs, fails ? NACK : { kind: 'ack' })
          for (const job of fails ? jobs : []) waiting.set(job.value, levelOf(job))
        } else {
          rig.pass(500)
          rig.crash()
        }
      }
    }),
  60_000,
)

test('weights share the deliveries, and an idle level saves nothing up', () => {
  const rig = start({ weights: [4, 2, 1] })
  send(rig, { priority: 3 }, 100)
  take(rig, 30)
  for (const priority of [1, 2]) send(rig, { priority }, 100)
  const counts = Map.groupBy(take(rig, 70), (level) => level)
  for (const [i, share] of [40, 20, 10].entries()) expect(counts.get(i + 1)!.length).toBeWithin(share - 1, share + 2)
})

test('the levels share the exclusion of a key, and a run covers the duplicates of all levels', () => {
  const rig = start({ order: 'key', merge: true })
  for (const priority of [3, 2, 1]) send(rig, { priority }, 2, () => 'key')
  const running = rig.receive(9)
  expect([running.map(levelOf), rig.receive(9)]).toEqual([[1], []])
  rig.settle(running)
  expect([rig.receive(9), rig.describe().totals]).toMatchObject([[], { completed: 6, merged: 5 }])
})

test('names a starved level as the limit, until weights give it a share', () => {
  const rig = start()
  for (const priority of [1, 3]) send(rig, { priority }, 100)
  for (let i = 0; i < 40; i++, rig.pass(1_000)) take(rig, 1)
  expect(rig.describe().limitedBy).toBe('priority')
  expect(take(rig.put({ weights: [2, 1] }), 4)).toContain(3)
  expect(rig.describe().limitedBy).not.toBe('priority')
})

test('a topic with one partition gains levels once, and its jobs keep the default level', () => {
  const rig = new QueueRig().start().create('jobs').put().add(3)
  const alter = (config: object) => rig.submit({ kind: 'alter-topic', name: 'jobs', config })
  rig.settle(rig.receive(1))
  expect(send(rig, { priority: 1 })).toMatchObject({ kind: 'job-option-unsupported', reason: 'levels' })
  expect(alter({ priorities: 3 })).toBe('altered')
  rig.pass(1_000)
  expect([3, 1, 4].map((priority) => send(rig, { priority })?.kind)).toEqual([
    undefined,
    undefined,
    'job-option-unsupported',
  ])
  expect(take(rig, 4)).toEqual([1, 2, 2, 3])
  const refused = [
    alter({ priorities: 2 }),
    alter({ cleanup: 'compact' }),
    alter({ keyIndex: 'on' }),
    rig.submit({ kind: 'add-partitions', name: 'jobs', count: 4 }),
    rig.submit({ kind: 'resize-topic', name: 'jobs', count: 2 }),
    rig.create('wide', 2).submit({ kind: 'alter-topic', name: 'wide', config: { priorities: 2 } }),
  ]
  expect(new Set(refused)).toEqual(new Set(['invalid-topic']))
  alter({ priorities: null })
  expect(rig.broker.image.topicNamed('jobs')!.config.priorities).toBe(3)
})

test('a repeat with an idempotency key is not stored at another priority', () => {
  const rig = start()
  for (const priority of [3, 1])
    rig.produce('jobs', [{ value: 'v', idempotencyKey: 'a' }], { partition: null, jobOptions: { priority } })
  expect(rig.values('jobs')).toHaveLength(1)
})

test.each([
  ['a failure', 2, 5, 2],
  ['a failure', 9, 3, 9],
  ['an expired lease', 2, 0, 2],
  ['a failure after a restart', 2, 5, 2],
])('after %s each time, a job with %d attempts in a queue with %d runs %d times', (how, own, attemptsMax, expected) => {
  const rig = start({ attemptsMax, backoffMs: [0], leaseMs: 10_000 })
  send(rig, { attemptsMax: own })
  const lasts: boolean[] = []
  for (;;) {
    const delivery = rig.run(rig.receiving(1, { waitMs: 15_000 }))
    if (delivery.kind !== 'delivery' || delivery.parts.length === 0) break
    const [{ partition, lease, lastAttempts }] = delivery.parts
    lasts.push(lastAttempts !== undefined)
    if (how.endsWith('restart')) rig.restart()
    if (how !== 'an expired lease') rig.settle([{ partition, offset: 0, lease }], NACK)
  }
  expect(lasts).toEqual(Array.from({ length: expected }, (_, i) => i === expected - 1))
  expect(rig.values('jobs.q.dead')).toHaveLength(1)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(rig.receive(1)).toMatchObject([{ attempt: 1 }])
})

test("a job's backoff replaces the queue's, for that job only", () => {
  const rig = start({ backoffMs: [60_000] })
  send(rig, { backoffMs: [1_000] })
  send(rig, {})
  rig.settle(rig.receive(2), NACK)
  expect(rig.receive(2, { waitMs: 2_000 })).toMatchObject([{ offset: 0 }])
})

test("a push queue obeys a job's attempts and backoff", () => {
  const push = new PushRig()
  push.respond = () => response(400)
  push.put()
  send(push.rig, { attemptsMax: 3, backoffMs: [100] })
  push.rig.pass(3_000)
  expect([push.sent.length, push.rig.describe().places[0].held.dead]).toEqual([3, 1])
})

test('a push queue serves its levels in order, merges across them, and obeys the attempts of each job', () => {
  const push = new PushRig()
  const { rig } = push
  rig.submit({ kind: 'alter-topic', name: 'jobs', config: { priorities: 3 } })
  push.respond = ({ value }) => response(value === 'failing' ? 400 : 200)
  send(rig, { priority: 3 }, 3, (i) => ['late', 'shared', 'late'][i])
  send(rig, { priority: 2, attemptsMax: 2, backoffMs: [1_000] }, 1, () => 'failing')
  send(rig, { priority: 1 }, 2, () => 'shared')
  push.put({ concurrency: 1 }, { order: 'key', merge: true })
  rig.pass(10_000)
  expect(push.sent.map(({ value }) => value)).toEqual(['shared', 'failing', 'late', 'failing'])
  expect(rig.describe().totals).toMatchObject({ completed: 5, merged: 3, failed: 2 })
  expect(rig.values('jobs.q.dead')).toEqual(['failing'])
})
