// The cases in which a job of a merging queue must run, and the limits of what the coordinator remembers.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import { JobMerger } from '../../../../../src/core/services/queues/delivery/job-merger.ts'
import { JobResultWriter } from '../../../../../src/core/services/queues/results/job-result-writer.ts'
import type { ReadableEnds } from '../../../../../src/core/services/queues/scheduling/merge-marks.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../../src/core/storage/record/index.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { JOBS_QUEUE, QueueRig, type ReceivedQueueRecord } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT, RELEASE } from './guard-rig.ts'

const MERGE = { order: 'key', merge: true, mergeKeepsLast: false, backoffMs: [0] } as const
const FAIL = { kind: 'nack', delayMs: null, isDead: false, reason: null } as const
const start = (settings: Partial<QueueSettings> = {}) => GuardRig.with({ ...MERGE, ...settings })

afterEach(() => mock.restore())

/** Acknowledges every job, and returns those that have run. */
function runAll(rig: QueueRig): ReceivedQueueRecord[] {
  const all: ReceivedQueueRecord[] = []
  for (let jobs; (jobs = rig.receive(1)).length > 0; rig.settle(jobs)) all.push(...jobs)
  return all
}

function changeReadableEnds(change: (ends: ReadableEnds) => ReadableEnds): void {
  const find = Reflect.get(JobMerger.prototype, 'findReadableEnds')
  spyOn(JobMerger.prototype, 'findReadableEnds').mockImplementation(function (this: JobMerger, source) {
    return change(find.call(this, source))
  })
}

const drain = (rig: QueueRig): string[] => runAll(rig).map(({ value }) => value)

test('a job that is sent during a run gets a run of its own', () => {
  const rig = start().add(3)
  const running = rig.receive(5, { perKeyMax: 5 })
  rig.add(2).settle(running)
  expect([running.length, rig.receive(5)]).toMatchObject([1, [{ offset: 3 }]])
})

test('keys with the same hash and jobs without a key are kept apart', () => {
  const rig = start().add(6, (i) => (i % 2 === 0 ? 'user-36153' : 'user-226846'))
  rig.produce('jobs', ['no key', 'no key'])
  expect(drain(rig).sort()).toEqual(['no key', 'no key', 'user-226846', 'user-36153'])
})

test('a dead job covers nothing, and runs after a redrive although a later run has succeeded', () => {
  const rig = start().add(3)
  rig.settle(rig.receive(1), { kind: 'nack', delayMs: null, isDead: true, reason: null })
  const second = rig.receive(1)
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  rig.settle(second)
  expect([second, rig.receive(5)]).toMatchObject([[{ offset: 1 }], [{ offset: 0 }]])
})

test('a job that reuses the offset of a covered one after a power loss runs', () => {
  const rig = new QueueRig().start().create('jobs', 1, { flush: 'os' }).put(MERGE).add(5)
  rig.settle(rig.receive(1))
  expect(drain(rig.crash(loseAllUnsynced).add(5))).toHaveLength(1)
})

test('a run covers the jobs up to its first delivery, and none that was sent before its retry', () => {
  const rig = start().add(3)
  rig.settle(rig.receive(1), FAIL)
  expect(offsetsOf(runAll(rig.add(2)))).toEqual([0, 3])
})

test.each([FAIL, RELEASE])('a job that returns after a restart and a $kind covers nothing', (settlement) => {
  const rig = start().add(3)
  rig.settle(rig.receive(1), settlement)
  expect(offsetsOf(runAll(rig.restart()))).toEqual([0, 1])
})

test('a job whose transaction commits during a run gets a run of its own', () => {
  const rig = start().add(1)
  const { transactions } = rig.broker
  const begun = rig.run(
    transactions.begin({ name: null, timeoutMs: 60_000, waitMs: 500, partitions: [], request: null }),
  )
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  rig.produce('jobs', [{ key: 'job', value: 'changed' }], { transaction: begun.handle })
  const running = rig.receive(1)
  const { coordinator, ...id } = begun.handle
  rig.run(transactions.end(coordinator, { id, by: 'holder', isCommitted: true, result: null, waitMs: 1_000 }))
  rig.settle(running)
  expect(drain(rig)).toEqual(['changed'])
})

test('a job that was cancelled while it ran covers nothing', () => {
  const rig = start().add(3)
  const running = rig.receive(1)
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: running[0] }))
  rig.settle(running)
  expect(offsetsOf(runAll(rig))).toEqual([1])
})

test('a job below the mark runs if it was appended in a later leader epoch', () => {
  const rig = start().add(2)
  changeReadableEnds(() => ({ partitions: new Map([[0, { end: 2, leaderEpoch: -1 }]]) }))
  expect(offsetsOf(runAll(rig))).toEqual([0, 1])
})

test("a run covers the jobs of a leader that was elected after the queue's first delivery", () => {
  const rig = start()
  const find = spyOn(JobMerger.prototype, 'findReadableEnds')
  rig.settle(rig.add(1).receive(1))
  const [[source]] = find.mock.calls
  Object.assign(source, { leaderEpochs: new Map([[0, -1]]) })
  expect(runAll(rig.add(3))).toHaveLength(1)
})

test('a job that a rewind has passed is no longer covered', () => {
  const rig = start().add(3)
  rig.settle(rig.receive(1))
  rig.queue.rewinds++
  expect(offsetsOf(runAll(rig))).toEqual([1])
})

test.each<[string, (rig: GuardRig) => unknown]>([
  ['the queue is rewound', (rig) => rig.queue.rewinds++],
  [
    'merging is turned off',
    ({ broker }) =>
      broker.queues.put({
        ...JOBS_QUEUE,
        settings: { merge: false },
        deadLetterIfNew: null,
        from: { kind: 'earliest' },
      }),
  ],
])('a covered job runs if %s while its result is being stored', (_, change) => {
  const rig = start().add(2)
  rig.settle(rig.receive(1))
  spyOn(rig.coordinator, 'storeMergedResults').mockImplementationOnce(async (__, jobs) => {
    await change(rig)
    return jobs
  })
  expect(offsetsOf(runAll(rig))).toEqual([1])
})

test('the state machine merges no job that has been delivered', () => {
  const rig = start().add(3, String)
  const [leased, released, failed] = rig.receive(3)
  rig.settle([released], RELEASE)
  rig.settle([failed], FAIL)
  const merge = { kind: 'merge', ...rig.queue.name, partition: 0, offsets: [0, 1, 2, 3] } as const
  expect(rig.run(rig.coordinator.submit(merge)).kind).toBe('moved')
  expect([rig.settle([leased]), offsetsOf(runAll(rig))]).toEqual([[], [1, 2]])
})

function addNamed(rig: QueueRig, ...ids: string[]): void {
  const session = rig.open('jobs')
  for (const id of ids) {
    const record = Object.assign(new RecordFieldSpans(), { key: Uint8Array.of(107), keyStart: 0, keyEnd: 1 })
    setRecordHeaders(record, [['job-id', id]])
    session.add(record)
  }
  rig.run(session.finish())
}

test("a covered job names the run by its position if the run's id has the result of an earlier job", () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' })
  for (const covered of ['first', 'second']) {
    addNamed(rig, 'reused', covered)
    expect(runAll(rig)).toHaveLength(1)
  }
  const named = rig.values('r').map((text) => JSON.parse(text).mergedInto)
  expect(named).toEqual([undefined, 'reused', expect.stringMatching(/^0-2-\d+$/)])
})

test('a covered job runs if the result of the run cannot be read', () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' })
  addNamed(rig, 'run', 'covered')
  const jobs = rig.receive(1)
  spyOn(rig.broker.keys, 'read').mockResolvedValueOnce({ kind: 'loading' })
  rig.settle(jobs)
  expect(offsetsOf(rig.receive(1, { waitMs: 5_000 }))).toEqual([1])
})

test('a covered job names the run in its result, and runs if that cannot be stored', () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' }).add(2)
  runAll(rig)
  expect(JSON.parse(rig.values('r')[1]).mergedInto).toStartWith('0-0-')
  rig.settle(rig.add(2).receive(1))
  spyOn(rig.broker.keys, 'put').mockResolvedValueOnce({ kind: 'loading' })
  expect(offsetsOf(rig.receive(1, { waitMs: 5_000 }))).toEqual([3])
})

test('keys with the same hash each keep their mark', () => {
  const rig = start().add(2, (i) => (i === 0 ? 'user-36153' : 'user-226846'))
  rig.add(3, () => 'other').add(4, (i) => (i % 2 === 0 ? 'user-36153' : 'user-226846'))
  expect(drain(rig).sort()).toEqual(['other', 'user-226846', 'user-36153'])
})

test('a mark lasts until the queue has reached the jobs below it, unless there are too many marks', () => {
  const runs = (): number => drain(start().add(12, (i) => `k${i % 4}`)).length
  expect(runs()).toBe(4)
  expect(withLimits({ QUEUE_MERGE_MARKS_MAX: 2 }, runs)).toBeGreaterThan(4)
})

test("the mark of a key with the same hash does not extend a key's own mark", () => {
  const rig = start().add(2, (i) => (i === 0 ? 'user-36153' : 'user-226846'))
  const running = rig.receive(1)
  rig.add(1, () => 'user-36153').settle(running)
  expect(offsetsOf(runAll(rig))).toEqual([1, 2])
})

test('an acknowledgement of several jobs covers their keys, and not that of the job before them', () => {
  const rig = start().add(6, (i) => `k${i % 3}`)
  const [first, ...others] = rig.receive(3)
  rig.settle(others)
  rig.settle([first], REJECT)
  expect(drain(rig)).toEqual(['k0'])
})

test('forgets what the oldest run would cover if too many jobs are running', () =>
  withLimits({ QUEUE_MERGE_MARKS_MAX: 2 }, () => {
    const rig = start().add(6, (i) => `k${i % 3}`)
    rig.settle(rig.receive(3).slice(0, 2))
    expect(drain(rig)).toEqual(['k0'])
  }))

test('merges the jobs that do not fit in one read', () => {
  const rig = start()
  for (let i = 0; i < 8; i++) rig.produce('jobs', [{ key: 'job', value: 'x'.repeat(700_000) }])
  expect(runAll(rig)).toHaveLength(1)
})

/** Receives a job, and makes the queue track the other jobs of its key. */
function receiveAndTrack(rig: QueueRig): ReceivedQueueRecord[] {
  return [...rig.receive(1), ...rig.receive(1)]
}

test('only a job that has never been delivered is a candidate', () => {
  const rig = start().add(4)
  rig.settle(rig.receive(1), REJECT)
  rig.settle(receiveAndTrack(rig))
  const { merges } = rig.coordinator.turnsOf(rig.queue)
  const candidates = (): number[] => [0, 1, 2].filter((offset) => merges.isCandidate({ partition: 0, offset }))
  expect(candidates()).toEqual([2])
  rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity))
  expect(candidates()).toEqual([2])
})

test('covered jobs complete while the in-flight limit holds the queue', () => {
  const rig = start().add(3)
  const running = receiveAndTrack(rig)
  expect(rig.add(1, () => 'other').receive(1)).toHaveLength(1)
  rig.put({ inFlightMax: 1 })
  rig.settle(running)
  expect([rig.receive(1), rig.describe().totals!.merged]).toEqual([[], 2])
})

test('a mark lasts until the queue has reached its end in every level', () => {
  const rig = new QueueRig().start().create('jobs', 2, { priorities: 2 }).put(MERGE)
  for (const priority of [1, 2])
    rig.produce('jobs', [{ key: 'job', value: `${priority}` }], { partition: null, jobOptions: { priority } })
  expect(drain(rig)).toEqual(['1'])
})

test('a covered job stays cancelled if the result of its cancellation was stored first', () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' }).add(2)
  const running = rig.receive(1)
  const writer = Reflect.get(JobResultWriter.prototype, 'storeMerged')
  spyOn(JobResultWriter.prototype, 'storeMerged').mockImplementationOnce(async function (
    this: JobResultWriter,
    queue,
    topic,
    jobs,
  ) {
    await this.storeCancellation(queue, topic, jobs[0])
    return writer.call(this, queue, topic, jobs) as never
  })
  rig.settle(running)
  runAll(rig)
  expect([rig.describe().totals!.merged, JSON.parse(rig.values('r')[1]).reason]).toEqual([undefined, 'cancelled'])
})

test('a covered job gets no result if it is purged while it is being compared', () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' }).add(2)
  rig.settle(rig.receive(1))
  const store = rig.coordinator.storeMergedResults.bind(rig.coordinator)
  spyOn(rig.coordinator, 'storeMergedResults').mockImplementationOnce(async (queue, jobs) => {
    await rig.broker.queues.purge(JOBS_QUEUE)
    return store(queue, jobs)
  })
  expect([rig.receive(1, { waitMs: 1_000 }), rig.values('r').length]).toEqual([[], 1])
})

test('a covered job runs if it cannot be read for its result', () => {
  const rig = start({ results: 'r' }).create('r', 1, { keyIndex: 'on' }).add(2)
  rig.settle(rig.receive(1))
  const { host, coordinator } = rig
  const store = coordinator.storeMergedResults.bind(coordinator)
  spyOn(coordinator, 'storeMergedResults').mockImplementationOnce((queue, jobs) => {
    rig.fail('reads', host)
    return store(queue, jobs).finally(() => mock.restore())
  })
  expect(offsetsOf(rig.receive(1, { waitMs: 5_000 }))).toEqual([1])
})

test('a comparison is discarded if the queue was reloaded meanwhile', () => {
  const rig = start().add(2)
  rig.settle(rig.receive(1))
  const { coordinator } = rig
  const store = spyOn(coordinator, 'storeMergedResults').mockImplementationOnce((_, jobs) => {
    spyOn(coordinator, 'queue').mockReturnValueOnce(null)
    return Promise.resolve(jobs)
  })
  expect([rig.receive(1), store.mock.calls.length]).toEqual([[], 2])
})

test("a covered job names the run by its position if the run's id has a result from the same offset of another level", () => {
  const rig = new QueueRig().start().create('jobs', 3, { priorities: 3 }).create('r', 1, { keyIndex: 'on' })
  rig.put({ ...MERGE, results: 'r' })
  for (const priority of [1, 3]) {
    const records = ['reused', `covered-${priority}`].map((id) => ({ key: 'k', value: id, headers: { 'job-id': id } }))
    rig.produce('jobs', records, { partition: null, jobOptions: { priority } })
    expect(offsetsOf(runAll(rig))).toEqual([0])
  }
  const named = rig.values('r').map((text) => JSON.parse(text).mergedInto)
  expect(named).toEqual([undefined, 'reused', expect.stringMatching(/^2-0-\d+$/)])
})
