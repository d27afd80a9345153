import { describe, expect, spyOn, test } from 'bun:test'
import type { QueueReceiveRequest } from '../../../../src/core/services/queues/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { RecordCopier } from '../../../../src/core/services/redelivery/record-copier.ts'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord, decodeDelivery } from './queue-rig.ts'

const formatDeliveries = (received: readonly ReceivedQueueRecord[]): string =>
  received.map(({ value, attempt }) => (attempt === 1 ? value : `${value}#${attempt}`)).join(' ')

const startRigWithJobs = (partitions = 1): QueueRig => new QueueRig().start().create('jobs', partitions)
const NACK = { kind: 'nack', delayMs: 0, isDead: false, reason: null } as const

describe('receiving from a queue', () => {
  test('delivers each record to one receiver in offset order and does not redeliver acknowledged records', () => {
    const rig = startRigWithJobs().put()
    rig.produce('jobs', ['a', 'b', 'c', 'd', 'e'])
    const first = rig.receive(2)
    const second = rig.receive(2)
    expect([formatDeliveries(first), formatDeliveries(second)]).toEqual(['a b', 'c d'])
    expect(rig.settle([...second, first[0]])).toEqual([])
    rig.settle([first[1]], NACK)
    expect(formatDeliveries(rig.receive())).toBe('b#2 e')
    expect(rig.states()).toEqual(['next 5 backlog 0 ready 0 leased 2 waiting 0 dead 0'])
  })

  test('delivers partial batches from all partitions, up to the byte limit', () => {
    const rig = startRigWithJobs(3).put()
    for (let partition = 0; partition < 3; partition++) {
      rig.produce('jobs', ['x'.repeat(100), 'y'.repeat(100), 'z'.repeat(100)], { partition })
    }
    expect(rig.receive(100, { bytesMax: 250 })).toHaveLength(3)
    expect(rig.receive(1, { bytesMax: 1 })).toHaveLength(1)
    expect(rig.receive()).toHaveLength(5)
    expect(rig.receive()).toEqual([])
  })

  test('serves waiting receivers in arrival order', () => {
    const rig = startRigWithJobs().put()
    const waiting = [1, 2, 3].map(() => rig.receiving(1, { waitMs: 5_000 }))
    rig.pass(1_000)
    rig.produce('jobs', ['a', 'b'])
    expect(waiting.slice(0, 2).map((one) => formatDeliveries(decodeDelivery(rig.run(one))))).toEqual(['a', 'b'])
    rig.pass(4_100)
    expect(decodeDelivery(rig.run(waiting[2]))).toEqual([])
  })

  test("wakes a waiting receiver when a record is released, or when the record's lease and backoff have expired", () => {
    const rig = startRigWithJobs().put({ backoffMs: [2_000] })
    rig.produce('jobs', ['a', 'b'])
    const [a, b] = rig.receive(2, { leaseMs: 10_000 })
    const waiting = rig.receiving(1, { waitMs: 60_000 })
    rig.settle([b], { kind: 'release' })
    expect(formatDeliveries(decodeDelivery(rig.run(waiting)))).toBe('b')
    const later = rig.receiving(1, { waitMs: 60_000 })
    rig.pass(12_100)
    expect(formatDeliveries(decodeDelivery(rig.run(later)))).toBe('a#2')
    expect(rig.settle([a])).toEqual([0])
  })

  test('releases records without counting an attempt if the receiver disconnects during delivery', () => {
    const rig = startRigWithJobs().put()
    let go = (): void => {}
    const gone = rig.receiving(1, { waitMs: 5_000, onPark: (cancel) => void (go = cancel) })
    rig.pass(10)
    rig.produce('jobs', ['a'])
    go()
    expect(decodeDelivery(rig.run(gone))).toEqual([])
    expect(formatDeliveries(rig.receive())).toBe('a')
  })

  test('a queue created with from=latest skips the existing records', () => {
    const rig = startRigWithJobs()
    rig.produce('jobs', ['old'])
    rig.put({}, 'latest')
    rig.produce('jobs', ['new'])
    expect(formatDeliveries(rig.receive())).toBe('new')
  })
})

test('a queue preserves acknowledgements and leases across a broker crash', () => {
  const rig = startRigWithJobs().put({ backoffMs: [0] })
  rig.produce('jobs', ['a', 'b', 'c', 'd'])
  const [a, b, c] = rig.receive(3, { leaseMs: 20_000 })
  rig.settle([a])
  rig.settle([b], NACK)
  rig.crash()
  expect(formatDeliveries(rig.receive())).toBe('b#2 d')
  expect(rig.settle([c])).toEqual([])
})

test('a queue drops records that were trimmed from its topic', () => {
  const rig = startRigWithJobs().put()
  for (const value of ['a', 'b', 'c', 'd']) rig.produce('jobs', [value])
  const [a, b] = rig.receive(2)
  rig.run(rig.broker.trim('jobs', 0, 3))
  rig.settle([a, b], NACK)
  expect(formatDeliveries(rig.receive())).toBe('d')
  expect(rig.states()).toEqual(['next 4 backlog 0 ready 0 leased 1 waiting 0 dead 0'])
})

describe('queue records that are trimmed while they wait for a retry', () => {
  const LATER = { ...NACK, delayMs: 3_600_000 }

  test('a trimmed record no longer blocks the next record with the same key', () => {
    const rig = startRigWithJobs().put({ order: 'key' })
    rig.produce('jobs', [{ key: 'k', value: 'a' }])
    rig.settle(rig.receive(), LATER)
    rig.produce('jobs', [{ key: 'k', value: 'b' }])
    expect(rig.receive()).toEqual([])
    const waiting = rig.receiving(5, { waitMs: 60_000 })
    rig.pass(10)
    rig.run(rig.broker.trim('jobs', 0, 1))
    rig.produce('jobs', [{ key: 'k', value: 'c' }])
    const askedAt = rig.clock.now()
    expect(formatDeliveries(decodeDelivery(rig.run(waiting)))).toBe('b')
    expect(rig.clock.now() - askedAt).toBeLessThan(20_000)
    expect(rig.states()).toEqual(['next 3 backlog 0 ready 1 leased 1 waiting 0 dead 0'])
  })

  test('drops a trimmed record even if another partition has a dead record', () => {
    const rig = startRigWithJobs(2).put()
    rig.produce('jobs', ['a'], { partition: 0 })
    rig.settle(rig.receive(), { ...NACK, isDead: true })
    rig.produce('jobs', ['b'], { partition: 1 })
    rig.settle(rig.receive(), LATER)
    rig.run(rig.broker.trim('jobs', 1, 1))
    rig.pass(20_000)
    const states = [
      'next 1 backlog 0 ready 0 leased 0 waiting 0 dead 1',
      'next 1 backlog 0 ready 0 leased 0 waiting 0 dead 0',
    ]
    expect(rig.states()).toEqual(states)
  })

  test('trimmed records no longer count towards the limit of unacknowledged records', () => {
    const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } }).start().create('jobs').put()
    const values = Array.from({ length: 1_000 }, (_, i) => `${i}`)
    for (let n = 0; n < 10; n++) rig.produce('jobs', values)
    for (let n = 0; n < 10; n++) rig.settle(rig.receive(1_000), LATER)
    rig.produce('jobs', ['new'])
    const waiting = rig.receiving(5, { waitMs: 60_000 })
    rig.pass(10)
    rig.run(rig.broker.trim('jobs', 0, 10_000))
    const askedAt = rig.clock.now()
    expect(formatDeliveries(decodeDelivery(rig.run(waiting)))).toBe('new')
    expect(rig.clock.now() - askedAt).toBeLessThan(20_000)
    expect(rig.states()).toEqual(['next 10001 backlog 0 ready 0 leased 1 waiting 0 dead 0'])
  })
})

test('a queue reads added partitions from their first record and is removed when its topic is deleted', () => {
  const rig = startRigWithJobs().put()
  rig.produce('jobs', ['a'])
  const waiting = rig.receiving(5, { waitMs: 60_000 })
  expect(formatDeliveries(decodeDelivery(rig.run(waiting)))).toBe('a')
  rig.submit({ kind: 'add-partitions', name: 'jobs', count: 2 })
  rig.produce('jobs', ['b'], { partition: 1 })
  expect(formatDeliveries(rig.receive())).toBe('b')
  const parked = rig.receiving(5, { waitMs: 60_000 })
  rig.pass(10)
  rig.submit({ kind: 'delete-topic', name: 'jobs' })
  expect(rig.run(parked).kind).toMatch(/unreadable|unknown-queue/)
  rig.create('jobs')
  expect(rig.run(rig.broker.queues.describe(JOBS_QUEUE))).toMatchObject({ kind: 'unknown-queue' })
})

test('a key-ordered queue leases one record per key at a time, across retries and a restart', () => {
  const rig = startRigWithJobs(2).put({ order: 'key', backoffMs: [500], attemptsMax: 3 })
  const keys = ['a', 'b', 'c', 'd', 'e']
  for (let n = 0; n < 100; n++) rig.produce('jobs', [{ key: keys[(n * n) % 5], value: `${keys[(n * n) % 5]}${n}` }])
  const done: string[] = []
  let inHand: ReceivedQueueRecord[] = []
  for (let round = 0; done.length < 100; round++) {
    expect(round).toBeLessThan(2_000)
    inHand.push(...rig.receive(1 + (round % 3), { waitMs: 600 }))
    expect(new Set(inHand.map(({ value }) => value[0])).size).toBe(inHand.length)
    const one = inHand.splice(round % Math.max(1, inHand.length), 1)
    if (one.length === 0) continue
    if (one[0].attempt === 1 && round % 7 === 0) rig.settle(one, { ...NACK, delayMs: null })
    else if (rig.settle(one).length === 0) done.push(one[0].value)
    if (round === 50) {
      rig.settle(inHand, { kind: 'release' })
      inHand = []
      rig.restart()
    }
  }
  for (const key of keys) {
    const numbers = done.filter((value) => value[0] === key).map((value) => Number(value.slice(1)))
    expect(numbers).toEqual(numbers.toSorted((a, b) => a - b))
  }
})

test('a queue delivers later records while one is unacknowledged, and reports the partition as full at the limit of unacknowledged records', () => {
  const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } }).start().create('jobs').put()
  for (let n = 0; n < 11; n++)
    rig.produce(
      'jobs',
      Array.from({ length: 1_000 }, (_, i) => `${n * 1_000 + i}`),
    )
  const [head] = rig.receive(1, { leaseMs: 600_000 })
  expect(head.value).toBe('0')
  for (let n = 0; n < 5; n++) expect(rig.settle(rig.receive(1_000))).toEqual([])
  expect(rig.states()).toEqual(['next 5001 backlog 5999 ready 0 leased 1 waiting 0 dead 0'])
  rig.produce(
    'jobs',
    Array.from({ length: 5_000 }, (_, i) => `${11_000 + i}`),
  )
  for (let n = 0; n < 9; n++) expect(rig.receive(1_000, { leaseMs: 600_000 })).toHaveLength(1_000)
  expect(rig.receive(1_000, { leaseMs: 600_000 })).toHaveLength(999)
  const full = rig.run(rig.receiving(1, { waitMs: 100 }))
  expect(full).toMatchObject({ kind: 'delivery', parts: [], full: [0] })
  const waiting = rig.receiving(5, { waitMs: 60_000 })
  rig.pass(10)
  rig.settle([head])
  const askedAt = rig.clock.now()
  expect(formatDeliveries(decodeDelivery(rig.run(waiting)))).toBe('15000')
  expect(rig.clock.now() - askedAt).toBeLessThan(1_000)
})

describe('dead-lettering of queue records', () => {
  const DEAD = { kind: 'nack', delayMs: null, isDead: true, reason: 'no' } as const

  test('each time a record becomes dead, the queue copies it once to the dead-letter topic with its key and value', () => {
    const rig = startRigWithJobs().put()
    rig.produce('jobs', [{ key: 'k', value: 'a' }, 'b', 'c'])
    rig.settle(rig.receive(2), DEAD)
    rig.pass(5_000)
    expect(
      rig
        .records('jobs.q.dead')
        .flat()
        .map(({ key, value }) => `${key} ${value}`)
        .toSorted(),
    ).toEqual(['k a', 'null b'])
    expect(rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 1))).toMatchObject({ count: 1, isMore: true })
    rig.settle(rig.receive(1), DEAD)
    rig.pass(5_000)
    rig.restart()
    rig.pass(5_000)
    expect(
      rig
        .records('jobs.q.dead')
        .flat()
        .map(({ value }) => value)
        .toSorted(),
    ).toEqual(['a', 'a', 'b'])
    expect(rig.states()).toEqual(['next 2 backlog 1 ready 0 leased 0 waiting 0 dead 2'])
  })

  test('redriving dead queue records skips those that were trimmed or have expired, and does not copy them to the dead-letter topic again', () => {
    const rig = startRigWithJobs().put({ deadLetterExpired: true })
    rig.produce('jobs', ['trimmed'])
    rig.produce('jobs', ['expired'], { ttlMs: 60_000 })
    rig.produce('jobs', ['whole'])
    rig.settle(rig.receive(), DEAD)
    rig.pass(60_000)
    rig.run(rig.broker.trim('jobs', 0, 1))
    expect(rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 9))).toEqual({
      count: 1,
      isMore: false,
      expired: 1,
    })
    expect(formatDeliveries(rig.receive())).toBe('whole')
    rig.pass(5_000)
    expect(rig.values('jobs.q.dead').toSorted()).toEqual(['expired', 'trimmed', 'whole'])
    expect(rig.states()).toEqual(['next 3 backlog 0 ready 0 leased 1 waiting 0 dead 1'])
  })

  test('creates the dead-letter topic with cleanup=delete even if topics are compacted by default', () => {
    const topicDefaults = { partitions: 1, replicationFactor: 3, config: { cleanup: 'compact' as const } }
    const rig = new QueueRig({ settings: { topicDefaults } }).start().create('jobs', 1, { cleanup: 'delete' }).put()
    rig.produce('jobs', [{ key: 'k', value: 'a' }, { key: 'k', value: 'b' }, 'c'])
    rig.settle(rig.receive(), DEAD)
    rig.pass(5_000)
    expect(rig.values('jobs.q.dead').toSorted()).toEqual(['a', 'b', 'c'])
    expect(rig.broker.metadataRouteOf(rig.broker.image.topicNamed('jobs.q.dead')!).config.cleanup).toBe('delete')
  })

  test('logs dead-letter-gone if a dead record was trimmed before it could be copied', () => {
    const rig = startRigWithJobs().put()
    rig.produce('jobs', ['a'])
    rig.produce('jobs', ['b'])
    const inHand = rig.receive()
    rig.run(rig.broker.trim('jobs', 0, 1))
    rig.settle(inHand, DEAD)
    rig.pass(5_000)
    expect(rig.values('jobs.q.dead')).toEqual(['b'])
    expect(rig.complaints).toEqual(['dead-letter-gone', 'queue-dead-lost'])
  })

  test('copies a dead record even if its topic is trimmed shortly afterwards', () => {
    const rig = startRigWithJobs().put()
    rig.produce('jobs', ['a', 'b'])
    rig.settle(rig.receive(), DEAD)
    rig.pass(100)
    rig.run(rig.broker.trim('jobs', 0, 2))
    rig.pass(5_000)
    expect(rig.values('jobs.q.dead').toSorted()).toEqual(['a', 'b'])
    expect(rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 9))).toEqual({ count: 0, isMore: false })
    expect(rig.states()).toEqual(['next 2 backlog 0 ready 0 leased 0 waiting 0 dead 0'])
  })

  test.each(['redrive', 'discard-dead', 'delete'] as const)(
    'finishes copying dead records before it executes a %s request',
    (kind) => {
      const rig = startRigWithJobs().put()
      const values = Array.from({ length: 300 }, (_, n) => `${n}`)
      for (let n = 0; n < 300; n += 50) rig.produce('jobs', values.slice(n, n + 50))
      const { queues } = rig.broker
      for (let n = 0; n < 300; n += 100) rig.settle(rig.receive(n === 0 ? 1 : 150), DEAD)
      const done = rig.run<object>(
        kind === 'delete' ? queues.delete(JOBS_QUEUE) : queues.settleDead(JOBS_QUEUE, kind, Infinity),
      )
      expect(done).toMatchObject(kind === 'delete' ? { kind: 'deleted' } : { count: 300 })
      expect(rig.values('jobs.q.dead').toSorted()).toEqual(values.toSorted())
    },
  )

  test.each([1, 300])('completes a refused discard of %d records on its retry, which then acts once', (count) => {
    const rig = startRigWithJobs().put()
    const discard = () => rig.broker.queues.settleDead(JOBS_QUEUE, 'discard-dead', Infinity, {}, 'mark')
    const kill = (left: number): void => {
      for (; left > 0; left -= 50) {
        rig.produce('jobs', Array<string>(Math.min(left, 50)).fill('a'))
        rig.settle(rig.receive(50), DEAD)
      }
    }
    kill(count - 1)
    rig.pass(5_000)
    {
      using _ = spyOn(RecordCopier.prototype, 'copy').mockImplementation(async () => ({ kind: 'later' }))
      kill(1)
      expect(rig.run(discard())).toMatchObject({ kind: 'uncopied', uncopied: 1, count: count - 1 })
    }
    expect(rig.run(Promise.all([discard(), discard()]))).toEqual([
      { count, isMore: false },
      { count, isMore: false, isRepeat: true },
    ])
    kill(2)
    expect(rig.run(discard())).toEqual({ count, isMore: false, isRepeat: true })
    expect(rig.states()[0]).toEndWith('dead 2')
  })

  test('rejects redrive and delete with the number of uncopied records while dead-letter copying fails', () => {
    const rig = startRigWithJobs().put()
    rig.produce('jobs', ['a', 'b'])
    const copying = spyOn(RecordCopier.prototype, 'copy').mockImplementation(async () => ({ kind: 'later' }))
    const uncopied = { kind: 'uncopied', uncopied: 2, count: 0 }
    try {
      rig.settle(rig.receive(), DEAD)
      const { queues } = rig.broker
      expect(rig.run(queues.settleDead(JOBS_QUEUE, 'redrive', 9))).toMatchObject(uncopied)
      expect(rig.run(queues.delete(JOBS_QUEUE))).toMatchObject(uncopied)
      rig.put({ deadLetter: null })
      expect(rig.run(queues.settleDead(JOBS_QUEUE, 'redrive', 9))).toMatchObject({ count: 2 })
    } finally {
      copying.mockRestore()
    }
  })

  test('retries copying a dead record until the dead-letter topic is open', () => {
    const rig = startRigWithJobs().put()
    rig.create('jobs.q.dead')
    rig.produce('jobs', ['a'])
    const opening = spyOn(TopicRoutingTable.prototype, 'replica').mockImplementation(function (
      this: TopicRoutingTable,
      partition,
    ) {
      const isOpen = this.topic.name !== 'jobs.q.dead'
      return this.replicas.find((one) => isOpen && one.partition === partition) ?? null
    })
    try {
      rig.settle(rig.receive(1), DEAD)
      rig.pass(5_000)
    } finally {
      opening.mockRestore()
    }
    rig.pass(5_000)
    expect(rig.records('jobs.q.dead').flat()).toMatchObject([{ value: 'a' }])
  })
})

describe('topic whose queues have deleteDone set', () => {
  const startOf = (rig: QueueRig): number => rig.records('jobs').flat()[0]?.offset ?? -1
  const put = (rig: QueueRig, queue: string, deleteDone?: boolean): string => {
    const settings = deleteDone === undefined ? {} : { deleteDone }
    const ask = { topic: 'jobs', queue, settings, deadLetterIfNew: null, from: { kind: 'earliest' } } as const
    const made = rig.run(rig.broker.queues.put(ask))
    return 'kind' in made ? `${made.kind} ${'setting' in made ? made.setting : ''}` : 'made'
  }

  test('trims the records that all queues have acknowledged and all groups have committed', () => {
    const rig = startRigWithJobs()
    for (const deleteDone of [false, true])
      expect([put(rig, 'q', deleteDone), put(rig, 'r', deleteDone)]).toEqual(['made', 'made'])
    for (let n = 0; n < 10; n++) rig.produce('jobs', [`${n}`])
    const [first, second, ...rest] = rig.receive(8, { leaseMs: 600_000 })
    rig.settle([first, ...rest])
    rig.pass(40_000)
    expect(startOf(rig)).toBe(0)
    // The second queue completes all records.
    rig.run(rig.broker.queues.receive({ topic: 'jobs', queue: 'r' }, atMostOnceReceiveRequest(rig)))
    rig.pass(6_000)
    expect(startOf(rig)).toBe(1)
    const offsets = [{ topicId: rig.broker.image.topicNamed('jobs')!.id, partition: 0, nextOffset: 4 }]
    rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
    rig.settle([second])
    rig.pass(6_000)
    expect(startOf(rig)).toBe(4)
    rig.run(
      rig.broker.groups.commit({
        group: 'g',
        member: null,
        generation: null,
        offsets: [{ ...offsets[0], nextOffset: 9 }],
      }),
    )
    rig.pass(31_000)
    expect(startOf(rig)).toBe(8)
  })

  test('trims the records that only a deleted queue still needed', () => {
    const rig = startRigWithJobs()
    for (const queue of ['q', 'r']) put(rig, queue, true)
    rig.produce('jobs', ['a', 'b'])
    rig.settle(rig.receive(1))
    rig.pass(6_000)
    expect(startOf(rig)).toBe(0)
    rig.run(rig.broker.queues.delete({ topic: 'jobs', queue: 'r' }))
    rig.pass(6_000)
    expect(startOf(rig)).toBe(1)
    // Without a queue, nothing counts as finished.
    rig.run(rig.broker.queues.delete(JOBS_QUEUE))
    rig.pass(40_000)
    expect(startOf(rig)).toBe(1)
  })

  test('is no longer checked after it is deleted while a trim is pending', () => {
    const rig = startRigWithJobs()
    put(rig, 'q', true)
    rig.submit({ kind: 'delete-topic', name: 'jobs' })
    rig.pass(40_000)
    const query = spyOn(rig.broker.queues, 'localMinRequiredOffsets')
    rig.pass(120_000)
    expect(query).not.toHaveBeenCalled()
  })

  test('does not trim a dead record until it is redriven and acknowledged', () => {
    const rig = startRigWithJobs()
    put(rig, 'q', true)
    for (let n = 0; n < 4; n++) rig.produce('jobs', [`${n}`])
    const [a, b, ...rest] = rig.receive(4)
    rig.settle([b], { kind: 'nack', delayMs: null, isDead: true, reason: null })
    rig.settle([a, ...rest])
    rig.pass(6_000)
    expect(startOf(rig)).toBe(1)
    rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 9))
    rig.settle(rig.receive(1))
    rig.pass(6_000)
    expect(startOf(rig)).toBe(-1)
  })
})

function atMostOnceReceiveRequest(rig: QueueRig): QueueReceiveRequest {
  const deadlineMs = rig.broker.monotonicMs() + 1
  return { recordsMax: 100, bytesMax: 1 << 20, isDone: true, deadlineMs, onPark: () => {} }
}
