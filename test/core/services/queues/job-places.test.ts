// Runs every operation on a job in every place where an accepted job can be, with and without a restart.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import type { QueueSettings } from '../../../../src/core/services/queues/index.ts'
import type { DelayedProduceSession } from '../../../../src/core/services/schedules/index.ts'
import {
  readRecordHeader,
  RecordFieldSpans,
  RecordReader,
  setRecordHeaders,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import { buildProduceRequest } from '../../../support/broker-rig.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const ID = 'target'
const MARK_HEADER = 'naru-cancelled-in'
const WAIT_MS = 20_000
const NACK = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const

function succeed<Result extends object>(result: Result): Exclude<Result, { kind: string }> {
  if ('kind' in result) throw new Error(JSON.stringify(result))
  return result as never
}

interface SendOptions {
  readonly mark?: string
  readonly debounce?: string
  /** Replaces the delay. */
  readonly deliverAt?: number
  readonly change?: (record: RecordFieldSpans) => unknown
}

class JobRig extends QueueRig {
  /** The result of the latest delayed `send`. */
  scheduled: unknown

  static with(settings: Partial<QueueSettings> = {}, options: ConstructorParameters<typeof QueueRig>[0] = {}): JobRig {
    const rig = new JobRig(options).start().create('jobs').create('results', 1, { keyIndex: 'on' })
    return rig.put({ order: 'key', results: 'results', leaseMs: WAIT_MS, backoffMs: [0], ...settings })
  }

  /** Adds the job under test, which has the same key as those of `add`. */
  send(delayMs = 0, scheduleId: string | null = null, { mark, debounce, deliverAt, change }: SendOptions = {}): this {
    const [key, value] = [Buffer.from('job'), Buffer.from(ID)]
    const record = Object.assign(new RecordFieldSpans(), {
      key,
      keyStart: 0,
      keyEnd: key.length,
      value,
      valueEnd: value.length,
    })
    setRecordHeaders(record, [
      ['job-id', ID],
      [MARK_HEADER, mark ?? null],
    ])
    change?.(record)
    this.pass(5)
    if (delayMs === 0) {
      const session = this.open('jobs')
      session.add(record)
      this.run(session.finish())
    } else {
      const session = this.run(this.broker.schedules.open(buildProduceRequest('jobs'))) as DelayedProduceSession
      session.add(
        record,
        scheduleId,
        deliverAt ?? session.nowMs + delayMs,
        deliverAt === undefined ? delayMs : undefined,
        debounce === undefined ? undefined : { id: debounce, deadline: session.nowMs + delayMs },
      )
      this.scheduled = this.run(session.finish())
    }
    return this
  }

  find() {
    return succeed(this.run(this.broker.queues.jobs.find({ ...JOBS_QUEUE, id: ID })))
  }

  cancel(all = false) {
    return succeed(this.run(this.broker.queues.cancel({ ...JOBS_QUEUE, job: { id: ID, all } })))
  }

  /** Runs every job that can ever run, and returns how often the job under test did. */
  drain(): number {
    this.pass(WAIT_MS + 1_000)
    this.run(this.broker.queues.setPaused(JOBS_QUEUE, false))
    this.run(this.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
    let runs = 0
    for (let jobs; (jobs = this.receive(100, { perKeyMax: 100 })).length > 0; this.settle(jobs))
      runs += jobs.filter(({ value }) => value === ID).length
    return runs
  }

  get unfinished(): number {
    const {
      places: [{ backlog, held }],
      delayedCount,
    } = this.describe()
    return delayedCount! + backlog! + held.ready + held.leased + held.waiting + held.dead
  }
}

const DEFERRING_COUNT = limits.QUEUE_RECORDS_PER_KEY_MAX + 5

const PLACES: [place: string, state: string, jobs: number, arrange: (rig: JobRig) => unknown][] = [
  ['delayed', 'delayed', 1, (rig) => rig.send(WAIT_MS)],
  ['delayed with a schedule id', 'delayed', 1, (rig) => rig.send(WAIT_MS, 'named')],
  [
    'delayed behind a long backlog',
    'delayed',
    DEFERRING_COUNT + 1,
    (rig) => rig.add(DEFERRING_COUNT).send(WAIT_MS).receive(1_000),
  ],
  ['due', 'waiting', 1, (rig) => rig.send(10).pass(1_000)],
  ['unread', 'waiting', 1, (rig) => rig.send()],
  ['paused', 'waiting', 1, (rig) => rig.run(rig.send().broker.queues.setPaused(JOBS_QUEUE, true))],
  ['blocked by its key', 'waiting', 2, (rig) => rig.add(1).send().receive()],
  ['deferred', 'waiting', DEFERRING_COUNT + 1, (rig) => rig.add(DEFERRING_COUNT).send().receive(1_000)],
  ['running', 'in-flight', 1, (rig) => rig.send().receive()],
  ['released', 'waiting', 1, (rig) => rig.settle(rig.send().receive(), { kind: 'release' })],
  ['retrying', 'retrying', 1, (rig) => rig.settle(rig.send().receive(), { ...NACK, delayMs: WAIT_MS })],
  ['postponed', 'retrying', 1, (rig) => rig.settle(rig.send().receive(), { kind: 'postpone', delayMs: WAIT_MS })],
  ['dead', 'dead', 1, (rig) => rig.settle(rig.send().receive(), { ...NACK, isDead: true })],
]

for (const [place, state, jobs, arrange] of PLACES)
  describe.each([false, true])(`a job that is ${place} (restarts: %p)`, (restarts) => {
    const settle = (rig: JobRig): JobRig => (restarts ? rig.restart() : rig)
    const start = (): JobRig => {
      const rig = JobRig.with()
      arrange(rig)
      return settle(rig)
    }

    test('is found and counted, runs once and has its result', () => {
      const rig = start()
      const { job, delayed } = rig.find()
      expect(job?.state ?? (delayed && 'delayed')).toBe(state)
      expect([rig.unfinished, rig.drain(), rig.unfinished]).toEqual([jobs, 1, 0])
      expect(rig.find().result?.text).toContain('completed')
      expect(rig.cancel().isCancelled).toBe(false)
    })

    test('is cancelled once, has that result at once, and never runs', () => {
      const rig = start()
      expect(rig.cancel().isCancelled).toBe(true)
      expect(settle(rig).find().result?.text).toContain('cancelled')
      expect([rig.cancel().isCancelled, rig.drain(), rig.cancel().isCancelled]).toEqual([true, 0, true])
      expect(rig.find().job).toMatchObject({ state: 'finished', outcome: 'cancelled' })
      expect(rig.describe().totals).toMatchObject({ cancelled: 1, completed: jobs - 1, lost: 0 })
      expect([rig.unfinished, ...rig.broker.schedules.machines.flatMap((one) => [...one.cancellations])]).toEqual([0])
    })

    test('is purged and counted, unless it is not due', () => {
      const rig = start()
      succeed(rig.run(rig.broker.queues.purge(JOBS_QUEUE)))
      const runs = Number(state === 'delayed')
      expect([settle(rig).drain(), rig.describe().totals!.cancelled ?? 0]).toEqual([runs, jobs - runs])
    })
  })

test.each([0, 1, 2, 3, 4, 6, 9, 14, 20])('a job is cancelled %d ms after it became due', (ms) => {
  const rig = JobRig.with().send(100)
  rig.pass(98 + ms)
  expect([rig.cancel().isCancelled, rig.drain()]).toEqual([true, 0])
})

test('a cancelled delayed job reaches another queue, also after a snapshot', () => {
  const rig = JobRig.with({}, { scheduleSnapshotBytes: 1 }).send(WAIT_MS)
  const other = { topic: 'jobs', queue: 'q2' }
  rig.run(rig.broker.queues.put({ ...other, settings: {}, deadLetterIfNew: null, from: { kind: 'earliest' } }))
  rig.cancel()
  rig.pass(1_000)
  expect(rig.crash().drain()).toBe(0)
  const request = { recordsMax: 9, bytesMax: 999, isDone: true, deadlineMs: 0, onPark() {} }
  expect(decodeDelivery(rig.run(rig.broker.queues.receive(other, request)))).toHaveLength(1)
})

test.each([{}, { debounce: 'd' }])('the retry of a cancelled delayed job is rejected, with %j', (options) => {
  const rig = JobRig.with().send(WAIT_MS, 'named', options)
  rig.cancel()
  expect(rig.restart().send(WAIT_MS, 'named', options).drain()).toBe(0)
  expect(rig.scheduled).toMatchObject({ kind: 'scheduled-ended', id: 'named', isCancelledInQueue: true })
})

describe.each(['today', 'at level 10'])('a record with the schedule id of a job that was cancelled %s', (when) => {
  /** Returns the job's delivery time too. With `isAbsolute`, the job has a time instead of a delay. */
  function startCancelled(isAbsolute = false): { rig: JobRig; deliverAt: number } {
    const rig = new JobRig()
    if (when === 'today') {
      rig.start().create('jobs').create('results', 1, { keyIndex: 'on' }).put({ results: 'results' })
      rig.send(WAIT_MS, 'named', isAbsolute ? { deliverAt: Math.floor(rig.broker.nowMs()) + 9 * WAIT_MS } : {}).cancel()
    } else rig.startOnOldFolder(`level 10: a cancelled job with a ${isAbsolute ? 'time in 180' : 'delay of 20'} s`)
    return { rig, deliverAt: rig.find().delayed!.deliverAt }
  }
  const resend = (delayMs: number, options: SendOptions = {}): JobRig => {
    const { rig } = startCancelled()
    rig.restart().send(delayMs, 'named', options).pass(delayMs)
    return rig
  }

  test.each<[string, NonNullable<SendOptions['change']>]>([
    ['key', (record) => record.keyEnd--],
    ['value', (record) => record.valueEnd--],
    ['header', (record) => setRecordHeaders(record, [['x', 'y']])],
    ['tag', (record) => (record.tags = ['x'])],
    ['TTL', (record) => (record.ttlMs = 9 * WAIT_MS)],
  ])('replaces it and runs if it has another %s', (_, change) => {
    const rig = resend(WAIT_MS, { change })
    rig.drain()
    expect([rig.values('jobs').length, rig.describe().totals!.completed]).toEqual([1, 1])
    expect(rig.find().result?.text).toContain('completed')
  })

  test('runs if it has another delay', () => {
    expect(resend(WAIT_MS + (when === 'today' ? 1 : 61_000)).drain()).toBe(1)
  })

  test('is rejected if only its trace context differs', () => {
    expect(resend(WAIT_MS, { change: (record) => setRecordHeaders(record, [['traceparent', 'x']]) }).drain()).toBe(0)
  })

  test.each(['time', 'remaining delay'])('is rejected if a late retry gives the same %s', (form) => {
    const { rig, deliverAt } = startCancelled(true)
    rig.pass(61_000)
    // `send` first lets 5 ms pass.
    rig.send(deliverAt - Math.floor(rig.broker.nowMs()) - 5, 'named', form === 'time' ? { deliverAt } : {})
    expect(rig.scheduled).toMatchObject({ kind: 'scheduled-ended', isCancelledInQueue: true })
  })

  test.each([0, 61_000])('runs only if its delivery time has moved, by %d ms', (movedMs) => {
    const { rig, deliverAt } = startCancelled(true)
    rig.send(WAIT_MS, 'named', { deliverAt: deliverAt + movedMs }).pass(8 * WAIT_MS + movedMs)
    expect(rig.drain()).toBe(Number(movedMs > 0))
  })
})

test('a debounced change that replaces a cancelled delayed job runs', () => {
  const rig = JobRig.with().send(WAIT_MS, 'first', { debounce: 'd' })
  rig.cancel()
  expect([rig.send(WAIT_MS, 'second', { debounce: 'd' }).drain(), rig.values('jobs')]).toEqual([1, [ID]])
})

test.each([0, WAIT_MS])('a copy of a cancelled delayed job runs, with the delay %d', (delayMs) => {
  const rig = JobRig.with().send(WAIT_MS)
  rig.cancel()
  expect(rig.drain()).toBe(0)
  const reader = new RecordReader()
  reader.open(rig.find().job!.batch, 0, bunCodec)
  const mark = readRecordHeader(reader.next()!, MARK_HEADER)!
  expect(mark).toBeString()
  expect(rig.send(delayMs, null, { mark }).drain()).toBe(1)
  expect(rig.find().job).not.toMatchObject({ outcome: 'cancelled' })
})

test('a delayed job is not cancelled beyond the limit', () => {
  withLimits({ DELAYED_CANCELLED_MAX: 0 }, () =>
    expect(() => JobRig.with().send(WAIT_MS).cancel()).toThrow('too-many-cancelled'),
  )
})

describe.each([
  [0, 0],
  [0, WAIT_MS],
  [WAIT_MS, 0],
  [WAIT_MS, WAIT_MS],
])('of two jobs with one id and the delays %d and %d', (first, second) => {
  test('a cancellation without `all` is refused', () => {
    const rig = JobRig.with().send(first).send(second)
    expect(() => rig.cancel()).toThrow('ambiguous-id')
    expect(rig.drain()).toBe(2)
  })

  test('cancelling all leaves none', () => {
    const rig = JobRig.with().send(first).send(second)
    expect([rig.cancel(true), rig.cancel(true)]).toMatchObject([2, 0].map((count) => ({ count, isCancelled: true })))
    expect(rig.drain()).toBe(0)
  })
})

for (const settings of [{}, { order: 'none', fair: true, inFlightPerKeyMax: 1 }] as const)
  test.each(['ack', 'release', 'expiry'] as const)(
    `a cancelled job keeps its key until its %s, with ${JSON.stringify(settings)}`,
    (kind) => {
      const rig = JobRig.with(settings).send().add(1)
      const receipts = rig.receive()
      rig.cancel()
      const extension = { ...JOBS_QUEUE, receipts, settlement: { kind: 'extend', leaseMs: 9 * WAIT_MS } } as const
      expect(rig.run(rig.restart().broker.queues.settle(extension))).toEqual({ lost: [0], cancelled: [0] })
      expect(rig.receive()).toEqual([])
      const listing = { ...JOBS_QUEUE, state: 'in-flight', from: { partition: 0, offset: 0 }, limit: 9 } as const
      const { parts } = succeed(rig.run(rig.broker.queues.jobs.list(listing)))
      expect(parts.flatMap(({ jobs }) => [...jobs.values()])).toMatchObject([{ id: ID, reason: 'cancelled' }])
      if (kind === 'expiry') rig.pass(WAIT_MS + 1_000)
      else expect(rig.settle(receipts, { kind })).toEqual([0])
      expect(rig.receive()).toMatchObject([{ value: 'job' }])
      expect(rig.describe().totals).toMatchObject({ cancelled: 1, completed: 0, failed: 0 })
    },
  )

describe.each([0, 600])('with %d other jobs in between', (count) => {
  test.each([0, WAIT_MS])(
    'a cancelled job that becomes due does not hide its successor with the delay %d',
    (delayMs) => {
      const rig = JobRig.with().send(2_000)
      rig.cancel()
      rig
        .send(delayMs)
        .add(count + 1)
        .pass(3_000)
      expect([rig.cancel().isCancelled, rig.drain()]).toEqual([true, 0])
    },
  )

  test('a delayed job is cancelled after an earlier job with its id has run', () => {
    const rig = JobRig.with()
      .send()
      .add(count + 1)
    rig.drain()
    expect([rig.send(WAIT_MS).cancel().isCancelled, rig.cancel().isCancelled, rig.drain()]).toEqual([true, true, 0])
  })
})

test('a repeated search finds the newest job with an id among indexed records', () => {
  const rig = JobRig.with({}, { settings: { skipIndexShape: { blockBytes: 16, hashBits: 23 } } })
  for (const offset of [600, 1_801]) {
    rig.add(600).send().add(300).add(300)
    for (let i = 0; i < 2; i++) expect(rig.find()).toMatchObject({ job: { offset } })
  }
})
