// Tests job results on a broker with virtual time: the ways to die, redrives, delayed jobs, pushing and outages.

import { expect, test } from 'bun:test'
import { JOB_ID_HEADER, limits } from '../../../../src/core/foundation/base/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../src/core/storage/record/index.ts'
import type { DelayedProduceSession } from '../../../../src/core/services/schedules/index.ts'
import { buildProduceRequest } from '../../../support/broker-rig.ts'
import { PushRig } from './push-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

const INDEXED = { keyIndex: 'on' } as const
const REJECT = { kind: 'nack', delayMs: null, isDead: true, reason: 'rejected' } as const
const encoder = new TextEncoder()

function start(settings: Parameters<QueueRig['put']>[0] = {}): QueueRig {
  const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } })
    .start()
    .create('jobs')
    .create('out', 1, INDEXED)
  return rig.put({ results: 'out', ...settings })
}

function jobOf(id: string, ttlMs = 0): RecordFieldSpans {
  const record = Object.assign(new RecordFieldSpans(), { value: encoder.encode('job'), valueEnd: 3, ttlMs })
  setRecordHeaders(record, [[JOB_ID_HEADER, id]])
  return record
}

function add(rig: QueueRig, ...jobs: RecordFieldSpans[]): void {
  const session = rig.open('jobs')
  for (const job of jobs) session.add(job, job.value, 0, job.valueEnd)
  expect(rig.run(session.finish()).refusal).toBeNull()
}

const totalsOf = ({ broker }: QueueRig) => [...broker.queues.localQueues()][0].totals
const resultsOf = (rig: QueueRig): unknown[] => rig.records('out')[0].map(({ key, value }) => [key, JSON.parse(value)])
const completed = (id: string, value: unknown): unknown => [`jobs:q:${id}`, { status: 'completed', value }]
const failed = (id: string, reason: string, attempts = 1): unknown => [
  `jobs:q:${id}`,
  { status: 'failed', reason, attempts },
]

test.each([null, 'letters'])('every way to die stores a failure if the dead-letter topic is %p', (deadLetter) => {
  const rig = start({ deadLetter, attemptsMax: 1, leaseMs: 1_000, deadLetterExpired: true })
  add(rig, jobOf('ttl', 1), jobOf('reject'), jobOf('attempts'), jobOf('ended'), jobOf('lease'))
  rig.pass(10)
  const [reject, attempts, ended] = rig.receive()
  rig.settle([reject], REJECT)
  rig.settle([attempts], { ...REJECT, isDead: false })
  rig.settle([ended], { kind: 'set-visibility', leaseMs: 0 })
  rig.pass(5_000)
  expect(resultsOf(rig)).toEqual([
    failed('ttl', 'the ttl of the record expired', 0),
    failed('reject', 'rejected'),
    failed('attempts', 'rejected'),
    failed('ended', 'the receiver ended the lease'),
    failed('lease', 'the lease expired'),
  ])
  expect(rig.states()[0]).toEndWith('dead 5')
  if (deadLetter !== null) expect(rig.values(deadLetter)).toHaveLength(5)
})

test('a delivery asks for its results and counts the backlog, at whatever moment the coordinator closes', () => {
  let racingCount = 0
  for (let steps = 0, isLate = false; !isLate; steps++) {
    const rig = start()
    add(rig, jobOf('a'), jobOf('b'))
    let isDelivered = false
    const receiving = rig.receiving(1).finally(() => (isDelivered = true))
    const close = async () => {
      for (let step = 0; step < steps; step++) await (step < 100 ? null : rig.broker.queues.describe(JOBS_QUEUE))
      isLate = isDelivered
      await rig.broker.queues.close()
    }
    const [delivery] = rig.run(Promise.all([receiving, close()]))
    if (delivery.kind !== 'delivery' || delivery.parts.length === 0) continue
    expect(delivery).toMatchObject({ storesResults: true, ready: 1 })
    if (!isLate) racingCount++
  }
  expect(racingCount).toBeGreaterThan(0)
})

function find(rig: QueueRig, id: string) {
  const found = rig.run(rig.broker.queues.jobs.find({ ...JOBS_QUEUE, id }))
  if ('kind' in found) throw new Error(found.kind)
  const { job, result } = found
  return [job?.state, job?.attempts, result && JSON.parse(result.text)]
}

test('a redrive deletes the failures of the jobs that it returns, which then get their new outcomes', () => {
  const rig = start()
  const ids = ['succeeds', 'fails', 'stays']
  add(rig, ...ids.map((id) => jobOf(id)))
  rig.settle(rig.receive(), REJECT)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', 2))
  const dead = ['dead', 1, { status: 'failed', reason: 'rejected', attempts: 1 }]
  expect(ids.map((id) => find(rig, id))).toEqual([['waiting', 0, null], ['waiting', 0, null], dead])
  rig.settle(rig.receive(1), { kind: 'ack', values: ['1'] })
  rig.settle(rig.receive(1), REJECT)
  rig.pass(1_000)
  expect(ids.map((id) => find(rig, id))).toEqual([['finished', 1, { status: 'completed', value: 1 }], dead, dead])
})

/** Redrives all dead jobs while the results topic rejects deletions. Returns a function that ends this outage. */
function redriveDuringOutage(rig: QueueRig, count: number): () => void {
  const { keys, queues } = rig.broker
  const put = keys.put.bind(keys)
  keys.put = async (write) => (write.record.valueEnd > 0 ? put(write) : { kind: 'loading' })
  expect(rig.run(queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))).toMatchObject({ count })
  return () => void (keys.put = put)
}

test.each(['crash', 'outage'])('a redrive deletes a failure after the %s that prevented it', (fault) => {
  const rig = start()
  add(rig, jobOf('a'), jobOf('b'))
  const [a, b] = rig.receive()
  rig.settle([a], REJECT)
  const endOutage = redriveDuringOutage(rig, 1)
  rig.settle([b])
  if (fault === 'crash') rig.crash()
  else endOutage()
  rig.pass(1_000)
  expect(find(rig, 'a')).toEqual(['waiting', 0, null])
  expect(totalsOf(rig)?.staleFailures).toBeUndefined()
})

test('a large redrive waits while its failures cannot be deleted, and then continues', () => {
  const rig = start({ deadLetter: null })
  add(rig, ...Array.from({ length: 1_001 }, (_, i) => jobOf(String(i))))
  for (const count of [1_000, 1]) rig.settle(rig.receive(count), REJECT)
  rig.pass(2_000)
  rig.submit({ kind: 'alter-topic', name: 'out', config: { keyIndex: 'off' } })
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(totalsOf(rig)?.operations).toMatchObject([{ count: 1_000, waitingFor: 'results' }])
  rig.submit({ kind: 'alter-topic', name: 'out', config: INDEXED })
  rig.pass(5_000)
  for (const id of ['0', '1000']) expect(find(rig, id)).toEqual(['waiting', 0, null])
})

test.each([true, false])('a slow redrive delays its job, whose next failure stays (keepDead: %p)', (keepDead) => {
  const rig = start()
  add(rig, jobOf('a'))
  rig.settle(rig.receive(), REJECT)
  rig.pass(1_000)
  const { keys, queues } = rig.put({ keepDead }).broker
  const read = keys.read.bind(keys)
  const gate = Promise.withResolvers<void>()
  keys.read = (request) => gate.promise.then(() => read(request))
  void queues.settleDead(JOBS_QUEUE, 'redrive', Infinity)
  rig.pass(100)
  keys.read = read
  expect(rig.receive()).toEqual([])
  gate.resolve()
  rig.settle(rig.receive(1, { waitMs: 1_000 }), { ...REJECT, reason: 'again' })
  rig.pass(1_000)
  expect(find(rig, 'a')[2]).toMatchObject({ reason: 'again' })
})

test('a later outcome under the same id replaces a failure, but nothing replaces or deletes a success', () => {
  const rig = start()
  const ack = (value: string) => ({ kind: 'ack', values: [value] }) as const
  for (const settlement of [REJECT, { ...REJECT, reason: 'again' }, ack('1'), ack('2'), REJECT]) {
    add(rig, jobOf('a'))
    rig.settle(rig.receive(), settlement)
    rig.pass(1_000)
  }
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(resultsOf(rig)).toEqual([failed('a', 'rejected'), failed('a', 'again'), completed('a', 1)])
})

test('finds a job in every state by its id, at any distance from the end of the topic', () => {
  const rig = start({ results: null })
  add(rig, ...Array.from({ length: 1_000 }, (_, i) => jobOf(`job-${i}`)))
  const [done, dead, retrying] = rig.receive(4)
  rig.settle([done])
  rig.settle([dead], REJECT)
  rig.settle([retrying], { ...REJECT, isDead: false, delayMs: 60_000 })
  const statesOf = (...numbers: number[]) => numbers.map((i) => find(rig, `job-${i}`)[0])
  expect(statesOf(0, 1, 2, 3, 1_000)).toEqual(['finished', 'dead', 'retrying', 'in-flight', undefined])
  expect(statesOf(249, 250, 749, 750, 999)).toEqual(new Array(5).fill('waiting'))
})

test.each([
  ['out', 0, 0],
  ['out', 1, 0],
  [null, 0, 1],
  [null, 1, 0],
])(
  'finds the newest job of an id that was sent again (results: %p, partitions %d and %d)',
  (results, ...partitions) => {
    const rig = new QueueRig().start().create('jobs', 2).create('out', 1, INDEXED).put({ results })
    for (const [i, settlement] of [REJECT, undefined, undefined].entries()) {
      const partition = partitions[i % 2]
      const [session, job] = [rig.open('jobs', { partition }), jobOf('2026-12-28')]
      session.add(job, job.value, 0, job.valueEnd)
      rig.run(session.finish())
      rig.produce('jobs', Array<string>(300).fill('other'), { partition })
      expect(find(rig, '2026-12-28').slice(0, 2)).toEqual(['waiting', 0])
      rig.settle(rig.receive(1_000).slice(0, 1), settlement)
      rig.pass(1_000)
    }
  },
)

test('lists dead jobs by the time of their failure across pages, also after a restart', () => {
  const rig = start({ results: null, deadLetter: null })
  add(rig, ...Array.from({ length: 600 }, (_, i) => jobOf(String(i))))
  const jobs = rig.receive(600)
  const groups = [jobs.slice(400), jobs.slice(0, 150), jobs.slice(150, 400)]
  for (const group of groups) {
    rig.pass(10)
    rig.settle(group, REJECT)
  }
  const { queues } = rig.restart().broker
  const ids: string[] = []
  for (let from: { partition: number; offset: number } | null = { partition: 0, offset: 0 }; from !== null;) {
    const page = rig.run(queues.jobs.list({ ...JOBS_QUEUE, state: 'dead', isNewestFirst: true, from, limit: 1_000 }))
    if ('kind' in page) throw new Error(page.kind)
    for (const part of page.parts) for (const { id } of part.jobs.values()) ids.push(id)
    from = page.next
  }
  expect(ids.reverse()).toEqual(groups.flat().map(({ offset }) => String(offset)))
})

test('a stale receipt stores nothing, and the acknowledgement of a purged job is not confirmed', () => {
  const rig = start({ leaseMs: 1_000, backoffMs: [0] })
  add(rig, jobOf('a'))
  const stale = rig.receive()
  rig.pass(2_000)
  const current = rig.receive()
  expect(rig.settle(stale, { kind: 'ack', values: ['1'] })).toEqual([0])
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  expect(rig.settle(current, { kind: 'ack', values: ['2'] })).toEqual([0])
  expect(resultsOf(rig)).toEqual([])
})

test.each([
  ['before its job is delivered again', {}, false, [], completed('a', 'slow')],
  ['after its job is delivered again', {}, true, [0], completed('a', 'second')],
  ['after the last attempt', { attemptsMax: 1 }, false, [0], failed('a', 'the lease expired')],
])('a job has one result if a slow worker acknowledges an expired lease %s', (_, more, isTaken, lost, result) => {
  const rig = start({ leaseMs: 1_000, backoffMs: [0], deadLetter: null, ...more })
  add(rig, jobOf('a'))
  const slow = rig.receive()
  rig.pass(5_000)
  const second = isTaken ? rig.receive() : []
  expect(rig.settle(slow, { kind: 'ack', values: ['"slow"'] })).toEqual(lost)
  if (isTaken) expect(rig.settle(second, { kind: 'ack', values: ['"second"'] })).toEqual([])
  rig.settle(slow, { kind: 'ack', values: ['"retry"'] })
  rig.pass(5_000)
  expect([resultsOf(rig), rig.receive()]).toEqual([[result], []])
})

test('an acknowledgement can be repeated after deleteDone has deleted its job', () => {
  const rig = start({ deleteDone: true })
  add(rig, jobOf('a'))
  const receipts = rig.receive()
  rig.settle(receipts, { kind: 'ack', values: ['1'] })
  rig.pass(10_000)
  expect(rig.values('jobs')).toEqual([])
  expect(rig.settle(receipts, { kind: 'ack', values: ['2'] })).toEqual([])
  expect(resultsOf(rig)).toEqual([completed('a', 1)])
})

test('a debounced job has the id of its last change, and an unusable id gives way to the position', () => {
  const rig = start()
  for (const id of ['replaced', 'last']) {
    const session = rig.run(rig.broker.schedules.open(buildProduceRequest('jobs'))) as DelayedProduceSession
    session.add(jobOf(id), null, session.nowMs + 1_000, 1_000, { id: 'user', deadline: session.nowMs + 5_000 })
    rig.run(session.finish())
  }
  rig.pass(2_000)
  add(rig, jobOf('x'.repeat(limits.JOB_ID_CHARS_MAX + 1)))
  rig.settle(rig.receive())
  expect(rig.records('out')[0].map(({ key }) => key)).toEqual([
    'jobs:q:last',
    expect.stringMatching(/^jobs:q:0-1-\d+$/),
  ])
})

test('while the results topic has no index, the queue delivers nothing and keeps its dead job, even over a restart', () => {
  const rig = start({ keepDead: false })
  add(rig, jobOf('dead'), jobOf('later'))
  const receipts = rig.receive(1)
  rig.submit({ kind: 'alter-topic', name: 'out', config: { keyIndex: 'off' } })
  rig.settle(receipts, REJECT)
  rig.restart().pass(30_000)
  expect(rig.receive(10, { waitMs: 5_000 })).toEqual([])
  expect(rig.run(rig.broker.queues.delete(JOBS_QUEUE)).kind).toBe('uncopied')
  const [view] = rig.broker.queues.localQueues()
  expect(rig.broker.queues.resultsObstacleOf(view)).toBe('the results topic has no key index')
  const receiving = rig.receiving(10, { waitMs: 30_000 })
  rig.submit({ kind: 'alter-topic', name: 'out', config: INDEXED })
  expect(rig.run(receiving)).toMatchObject({ parts: [{ partition: 0 }] })
  rig.pass(5_000)
  expect([resultsOf(rig), rig.broker.queues.resultsObstacleOf(view)]).toEqual([[failed('dead', 'rejected')], null])
})

test('more expired jobs than a queue can keep all get a failure', () => {
  const rig = start({ deadLetter: null, deadLetterExpired: true })
  const count = limits.QUEUE_HELD_MAX / 2 + 100
  add(rig, ...Array.from({ length: count }, (_, i) => jobOf(String(i), 1)))
  rig.pass(10)
  rig.receive(10, { waitMs: 30_000 })
  expect(rig.values('out')).toHaveLength(count)
  expect(rig.states()[0]).toEndWith(`dead ${limits.QUEUE_HELD_MAX / 2}`)
})

test('a pushed job stores a result without a value', () => {
  const pushing = new PushRig()
  pushing.rig.create('out', 1, INDEXED)
  pushing.put({}, { results: 'out' })
  add(pushing.rig, jobOf('a'))
  pushing.rig.pass(1_000)
  expect(resultsOf(pushing.rig)).toEqual([completed('a', null)])
})

test('a job that finishes while the broker stops has its result stored, also if it is acknowledged twice', () => {
  const rig = start()
  add(rig, jobOf('a'))
  const jobs = rig.receive()
  rig.broker.beginDrain()
  for (let n = 0; n < 2; n++) expect(rig.settle(jobs)).toEqual([])
  rig.restart()
  expect(resultsOf(rig)).toEqual([completed('a', null)])
})
