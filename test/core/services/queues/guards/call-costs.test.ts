// Counts the work of calls for one job, which must not grow with the other jobs of its queue.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { FetchSession } from '../../../../../src/core/data/fetch/index.ts'
import type { DescribedQueue } from '../../../../../src/core/services/queues/index.ts'
import { QueuePartition } from '../../../../../src/core/services/queues/machine/state/queue-partition.ts'
import { readRecordsFrom } from '../../../../../src/core/services/redelivery/index.ts'
import { RecordReader } from '../../../../../src/core/storage/record/index.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT } from './guard-rig.ts'

afterEach(() => mock.restore())

function withDeadJobs(count: number, partitions = 1): GuardRig {
  const rig = new GuardRig({ syncMs: () => 1 }).start().create('jobs', partitions).create('out', 1, { keyIndex: 'on' })
  rig.put({ results: 'out', deadLetter: null }).add(count, (i) => `${i}`)
  rig.settle(rig.receive(count), REJECT)
  rig.pass(2_000)
  return rig
}

function redrive(rig: GuardRig, ...offsets: number[]): unknown {
  const records = offsets.map((offset) => ({ partition: 0, offset }))
  return rig.run(rig.broker.queues.settleDead(JOBS_QUEUE, 'redrive', Infinity, { records }))
}

test('a redrive of listed jobs searches only between them, and only in their partitions', () => {
  const rig = withDeadJobs(40, 2)
  const search = spyOn(QueuePartition.prototype, 'offsetsIn')
  expect(redrive(rig, 5, 3)).toEqual({ count: 2, isMore: false })
  expect(search.mock.calls.filter(([state]) => state === 'dead')).toMatchObject([
    ['dead', expect.anything(), { from: 3, until: 6 }],
  ])
  expect(offsetsOf(rig.receive())).toEqual([3, 5])
})

test('a description takes the backlog and the time of its oldest job from one read', () => {
  const rig = GuardRig.with({})
  const times = [0, 1].map(() => {
    const before = rig.broker.nowMs()
    rig.add(1, String)
    rig.pass(10_000)
    return before
  })
  const read = spyOn(FetchSession.prototype, 'read')
  const { oldestAt, places } = rig.run(rig.broker.queues.describe(JOBS_QUEUE)) as DescribedQueue
  expect(places).toMatchObject([{ backlog: 2 }])
  expect(oldestAt).toBeWithin(times[0] - 1, times[0] + 1_000)
  expect(read).toHaveBeenCalledTimes(1)
})

test('a redrive waits for two syncs, and a crash after it brings no failure back', () => {
  const rig = withDeadJobs(1)
  let syncs = 0
  rig.disk.onCall = ({ kind }) => {
    if (kind === 'sync') syncs++
  }
  redrive(rig, 0)
  expect(syncs).toBe(2)
  rig.crash()
  rig.pass(1_000)
  expect(rig.run(rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition: 0, offset: 0 }))).toMatchObject({
    job: { state: 'waiting' },
    result: null,
  })
  expect(offsetsOf(rig.receive())).toEqual([0])
})

test.each([100, 20_000])('a read without a slicer returns the same record of %d bytes as one with it', (bytes) => {
  const rig = GuardRig.with({}, { compression: 'zstd' })
  const values = Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(bytes, 'x'))
  rig.produce(
    'jobs',
    values.map((value) => ({ value })),
  )
  const { host } = rig
  const route = host.route(rig.queue.name.topicId)!
  // The bytes are valid only during the callback.
  const { read } = Object.getOwnPropertyDescriptors(FetchSession.prototype)
  spyOn(FetchSession.prototype, 'read').mockImplementation(function (this: FetchSession, position, bytesMax, use) {
    return read.value!.call(this, position, bytesMax, (borrowed, next) => {
      const copy = borrowed.slice()
      use(copy as typeof borrowed, next)
      copy.fill(0)
    })
  })
  const wanted = { recordsMax: 1, bytesMax: 1, tags: null, offsets: new Set([7]), isKeyed: false, takesExpired: true }
  const [kept, omitted] = [false, true].map((omitsSlicer) =>
    rig.run(readRecordsFrom(host, route, 0, 7, { ...wanted, omitsSlicer }, 7))!,
  )
  expect(kept.slicer).toBeDefined()
  expect(omitted).toEqual({ ...kept, slicer: undefined })
  const reader = new RecordReader()
  reader.open(omitted.batches[0], 0, host.codec)
  const { value, valueStart, valueEnd } = reader.next()!
  expect(new TextDecoder().decode(value.subarray(valueStart, valueEnd))).toBe(values[7])
})
