// Changes a job or its queue while a progress report is being written.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import type { DeliveryReceipt } from '../../../../../src/core/services/queues/index.ts'
import { encodeJobResult } from '../../../../../src/core/services/queues/results/job-result-record.ts'
import { readResultOrigin } from '../../../../../src/core/services/redelivery/result-origins.ts'
import type { TestRecordInput } from '../../../../support/broker-rig.ts'
import { REPORT_MEMORY_BYTES } from '../../../../../src/core/services/queues/results/progress-writer.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, RELEASE } from './guard-rig.ts'

afterEach(() => mock.restore())

function start(count = 1) {
  const rig = GuardRig.with({ progress: 'p', order: 'key' }).create('p', 1, { keyIndex: 'on' })
  return { rig, jobs: rig.add(count, String).receive(count) }
}

function report(rig: GuardRig, receipts: readonly DeliveryReceipt[], text: string) {
  const settlement = { kind: 'extend', leaseMs: null, progress: receipts.map(() => text) } as const
  return rig.broker.queues.settle({ ...JOBS_QUEUE, receipts, settlement })
}

/** Holds back the next call of a key operation until the returned function is called. */
function holdNext({ broker: { keys } }: GuardRig, operation: 'read' | 'put'): () => void {
  const { promise, resolve } = Promise.withResolvers<void>()
  const spy = spyOn(keys, operation).mockImplementation(async (request: never) => {
    spy.mockRestore()
    await promise
    return keys[operation](request) as never
  })
  return resolve
}

const storedValues = (rig: GuardRig): unknown[] => rig.values('p').map((text) => JSON.parse(text).value)

test.each<[string, (rig: GuardRig, jobs: DeliveryReceipt[]) => unknown]>([
  ['acknowledged', (rig, jobs) => rig.settle(jobs)],
  ['delivered again', (rig, jobs) => [rig.settle(jobs, RELEASE), rig.receive(1)]],
  ['no longer leased', (rig) => rig.pass(30_000)],
  ['cancelled', (rig, [job]) => rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job }))],
  ['with another coordinator', (rig) => spyOn(rig.coordinator, 'submit').mockResolvedValue({ kind: 'closing' })],
  ['in a reloaded queue', (rig) => spyOn(rig.coordinator, 'queue').mockReturnValue(null)],
])('drops a report if its job is %s before the key has been read', (_, change) => {
  const { rig, jobs } = start()
  const resume = holdNext(rig, 'read')
  expect(rig.run(report(rig, jobs, '1'))).toMatchObject({
    lost: [],
    progressObstacle: expect.stringContaining('in time'),
  })
  change(rig, jobs)
  resume()
  rig.pass(100)
  expect(storedValues(rig)).toEqual([])
})

test.each([
  ['absent', []],
  ['present', [0]],
])('a delayed write does not replace the report of a later delivery, if the key was %s', (_, earlier) => {
  const { rig, jobs } = start()
  for (const value of earlier) rig.run(report(rig, jobs, `${value}`))
  const read = spyOn(rig.broker.keys, 'read')
  const resume = holdNext(rig, 'put')
  rig.run(report(rig, jobs, '1'))
  rig.settle(jobs, RELEASE)
  // This is what the next coordinator would write.
  const [[{ key }]] = read.mock.calls
  const record = encodeJobResult(Buffer.from('{"value":2}'), [], { ...rig.receive(1)[0], attempts: 1 }, 'later')
  rig.run(rig.broker.keys.put({ topic: 'p', key, record, condition: { ifMatch: null, ifNoneMatch: null } }))
  resume()
  rig.pass(100)
  expect(storedValues(rig)).toEqual([...earlier, 2])
})

test('writes again if an earlier report has arrived late', () => {
  const { rig, jobs } = start()
  const read = spyOn(rig.broker.keys, 'read')
  const resume = holdNext(rig, 'put')
  rig.run(report(rig, jobs, '2'))
  const record = encodeJobResult(Buffer.from('{"value":1}'), [], { ...jobs[0], attempts: 1 }, 'earlier')
  const [[{ key }]] = read.mock.calls
  rig.run(rig.broker.keys.put({ topic: 'p', key, record, condition: { ifMatch: null, ifNoneMatch: null } }))
  resume()
  rig.pass(100)
  expect(storedValues(rig)).toEqual([1, 2])
})

test('stores only the latest of the reports that wait for a write, and lets an erasure wait for that write', () => {
  const { rig, jobs } = start()
  const resume = holdNext(rig, 'put')
  for (const text of ['1', '2', '3']) rig.run(report(rig, jobs, text))
  const written = mock()
  void rig.coordinator.progressWriter.whenWritten(rig.queue).then(written)
  rig.pass(100)
  expect(written).not.toBeCalled()
  resume()
  rig.pass(100)
  expect([storedValues(rig), written.mock.calls.length]).toEqual([[1, 3], 1])
})

test('a slow topic delays an extension by a fifth of its lease', () => {
  const { rig } = start()
  const jobs = rig.add(1).receive(1, { leaseMs: 1_000 })
  holdNext(rig, 'put')
  const startedAt = rig.clock.now()
  rig.run(report(rig, jobs, '1'))
  expect(rig.clock.now() - startedAt).toBeWithin(200, 300)
})

test('drops the reports beyond the limit, and accepts more once the others are stored', () =>
  withLimits({ PROGRESS_PENDING_BYTES_MAX: 2 * REPORT_MEMORY_BYTES }, () => {
    const { rig, jobs } = start(3)
    expect(rig.run(report(rig, jobs, '1'))).toMatchObject({ progressObstacle: expect.stringContaining('too many') })
    rig.pass(100)
    expect(rig.run(report(rig, jobs.slice(1), '2'))).toEqual({ lost: [] })
    expect(storedValues(rig)).toEqual([1, 1, 2, 2])
  }))

test('stores the reports of a request although one of its leases is lost', () => {
  const { rig, jobs } = start(600)
  rig.settle(jobs.slice(0, 1), RELEASE)
  expect(rig.run(report(rig, jobs, '1'))).toEqual({ lost: [0] })
  expect(storedValues(rig)).toHaveLength(599)
})

const named = (id: string, key = 'user-36153', tags: string[] = []): TestRecordInput => ({
  key,
  value: id,
  tags,
  headers: { 'job-id': id },
})

/** Delivers the first of the jobs in a merging queue. */
function startMerging(...records: TestRecordInput[]) {
  const rig = GuardRig.with({ progress: 'p', order: 'key', merge: true }).create('p', 1, { keyIndex: 'on' })
  rig.produce('jobs', records)
  return { rig, jobs: rig.receive(1) }
}

/** Returns the ids of the jobs for which a report is stored. */
function reportAll(rig: GuardRig, jobs: readonly DeliveryReceipt[], value: number): string[] {
  rig.run(report(rig, jobs, `${value}`))
  rig.pass(100)
  const stored = rig.records('p')[0].filter((record) => JSON.parse(record.value).value === value)
  return stored.map(({ key }) => key!.replace('jobs:q:', '')).sort()
}

function shownFor(rig: GuardRig, id: string): string | undefined {
  const found = rig.run(rig.broker.queues.jobs.find({ ...JOBS_QUEUE, id }))
  return 'kind' in found ? found.kind : found.progress?.text
}

test('a report is copied to exactly the waiting jobs that its run will cover, even behind a backlog', () => {
  const backlog = Array.from({ length: 5_000 }, (_, i) => ({ key: `${i}`, value: 'v' }))
  const others = [named('same-hash', 'user-226846'), named('run'), named('cancelled')]
  const { rig, jobs } = startMerging(named('run'), named('near'), ...others, ...backlog, named('far'))
  rig.produce('jobs', [named('later')])
  expect(reportAll(rig, jobs, 1)).toEqual(['cancelled', 'far', 'near', 'run'])
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset: 4 } }))
  expect(reportAll(rig, jobs, 2)).toEqual(['far', 'near', 'run'])
  const ids = ['near', 'far', 'same-hash', 'cancelled', 'later']
  expect(ids.filter((id) => shownFor(rig, id) === '{"value":2,"attempt":1}')).toEqual(['near', 'far'])
  rig.settle(jobs, RELEASE)
  expect(shownFor(rig, 'near')).toBeUndefined()
})

test('a report is copied to the newest 16 covered jobs', () => {
  const ids = Array.from({ length: 40 }, (_, i) => `${10 + i}`)
  const { rig, jobs } = startMerging(...ids.map((id) => named(id)))
  expect(reportAll(rig, jobs, 1)).toEqual(['10', ...ids.slice(-16)])
})

test('a copy names its own job for an erasure, and has only the tags of both jobs', () => {
  const { rig, jobs } = startMerging(named('run', 'k', ['a', 'b']), named('covered', 'k', ['b', 'c']))
  const put = spyOn(rig.broker.keys, 'put')
  reportAll(rig, jobs, 1)
  const [own, copy] = put.mock.calls.map(([{ key, record }]) => ({
    tags: record.tags,
    ...readResultOrigin(Object.assign(record, { key, keyStart: 0, keyEnd: key.length })),
  }))
  expect(copy).toMatchObject({ tags: ['b'], job: 'covered', offset: 1, keyHash: own.keyHash! })
  expect(own.keyHash).toBeString()
})

test('copies leave room for the reports themselves, and stop with the setting merge', () => {
  const startWithRoom = (count: number) =>
    withLimits({ PROGRESS_PENDING_BYTES_MAX: count * REPORT_MEMORY_BYTES }, () =>
      startMerging(named('run'), named('a'), named('b')),
    )
  const small = startWithRoom(3)
  expect(reportAll(small.rig, small.jobs, 1)).toEqual(['run'])
  const { rig, jobs } = startWithRoom(6)
  expect(reportAll(rig, jobs, 2)).toEqual(['a', 'b', 'run'])
  expect(reportAll(rig.put({ merge: false }), jobs, 3)).toEqual(['run'])
})

test('a report is copied to the other levels, but not to a job that has been delivered before', () => {
  const rig = new GuardRig().start().create('jobs', 3, { priorities: 3 }).create('p', 1, { keyIndex: 'on' })
  rig.put({ progress: 'p', order: 'key', merge: true })
  const at = (id: string, priority: number) => ({
    ...named(id),
    headers: { 'job-id': id, 'naru-priority': `${priority}` },
  })
  rig.produce('jobs', [at('released', 3)])
  rig.settle(rig.receive(1), RELEASE)
  rig.produce('jobs', [at('low', 3), at('middle', 2), at('run', 1)])
  expect(reportAll(rig, rig.receive(1), 1)).toEqual(['low', 'middle', 'run'])
})

test('stores a report of 1,024 bytes, and drops a larger one', () => {
  const { rig, jobs } = start()
  const [largest, larger] = [1_022, 1_023].map((length) => rig.run(report(rig, jobs, `"${'x'.repeat(length)}"`)))
  expect([largest, larger]).toEqual([{ lost: [] }, { lost: [], progressObstacle: expect.stringContaining('1025') }])
  expect(storedValues(rig)).toHaveLength(1)
})

test('a report that replaces a waiting one takes no more room', () =>
  withLimits({ PROGRESS_PENDING_BYTES_MAX: 2 * REPORT_MEMORY_BYTES }, () => {
    const { rig, jobs } = start()
    const resume = holdNext(rig, 'put')
    for (const text of ['1', '2', '3']) rig.run(report(rig, jobs, text))
    resume()
    rig.pass(100)
    expect(storedValues(rig)).toEqual([1, 3])
  }))

test.each<[string, (rig: GuardRig) => unknown]>([
  ['is not progress', (rig) => rig.produce('p', [{ key: 'jobs:q:run', value: '{"value":"other"}' }])],
  ['cannot be read', (rig) => rig.fail('reads')],
])('writes nothing, and says why, if a record %s', (obstacle, prepare) => {
  const { rig, jobs } = startMerging(named('run'))
  prepare(rig)
  const put = spyOn(rig.broker.keys, 'put')
  expect(rig.run(report(rig, jobs, '1'))).toMatchObject({ progressObstacle: expect.stringContaining(obstacle) })
  expect(put).not.toBeCalled()
})

test('confirms a report whose key has changed only once it is written', () => {
  const { rig, jobs } = start()
  spyOn(rig.broker.keys, 'put').mockResolvedValueOnce({ kind: 'precondition-failed' } as never)
  expect([rig.run(report(rig, jobs, '1')), storedValues(rig)]).toEqual([{ lost: [] }, [1]])
})
