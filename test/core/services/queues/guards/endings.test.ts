// A job that no worker has finished must never read as completed. `test/sim/ledger/endings.ts` combines the usual exits.

import { expect, spyOn, test } from 'bun:test'
import { RecordSlicer } from '../../../../../src/core/services/redelivery/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../../../src/core/storage/record/index.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { decodeDelivery, JOBS_QUEUE, QueueRig } from '../queue-rig.ts'

const start = (config = {}) => new QueueRig().start().create('jobs', 1, config)
const stateOf = (rig: QueueRig) => rig.broker.queues.localQueue(rig.describe())!
const rangesOf = (rig: QueueRig) =>
  stateOf(rig)
    .partitions.get(0)!
    .endings!.ranges.map((range) => range.slice(0, 3))
const tagged = (...tags: string[]) => tags.map((tag) => ({ value: tag, tags: [tag] }))
const cancel = (rig: QueueRig, offset: number) =>
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))

function answers(rig: QueueRig, ...offsets: number[]) {
  return offsets.map((offset) => {
    const found = rig.run(rig.broker.queues.jobs.findAt(JOBS_QUEUE, { partition: 0, offset }))
    if ('kind' in found) throw new Error(found.kind)
    return found.job?.ending?.why ?? found.job?.ending?.cause ?? found.job?.state
  })
}

test('stores nothing for acknowledgements, and one range for any number of ack=now receives', () => {
  const rig = start().put({ tags: ['a'] })
  rig.produce('jobs', tagged('a', 'a'))
  rig.settle(rig.receive(1))
  const { endings } = stateOf(rig).partitions.get(0)!
  rig.settle(rig.receive(1))
  expect(stateOf(rig).partitions.get(0)!.endings).toBe(endings)
  for (const tags of [['b', 'a'], ['b'], ['a', 'b', 'a']]) {
    rig.produce('jobs', tagged(...tags))
    rig.receive(9, { isDone: true, waitMs: 1_000 })
  }
  expect(rangesOf(rig)).toEqual([[2, 8, 'delivered']])
  expect(answers(rig, 1, 2, 3)).toEqual(['completed', 'filtered', 'delivered'])
})

test('tells the purged jobs of a block from its completed and cancelled ones', () => {
  const rig = start().put().add(5)
  rig.settle([rig.receive(3)[1]])
  cancel(rig, 3)
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  expect(answers(rig.restart(), 0, 1, 2, 3, 4)).toEqual(['purged', 'completed', 'purged', 'cancelled', 'purged'])
})

test('does not take a forgotten cancellation for a completion', () =>
  withLimits({ QUEUE_CANCELLED_SPANS_MAX: 1 }, () => {
    const rig = start().put().add(1_100)
    cancel(rig, 1)
    for (const count of [1_000, 50]) rig.settle(rig.receive(count))
    cancel(rig, 1_099)
    expect(answers(rig, 0, 1, 1_099)).toEqual(['completed', 'cancelled', 'cancelled'])
  }))

test('covers the trimmed jobs, which a backup may still have', () => {
  const rig = start().put().add(5)
  cancel(rig, 1)
  rig.settle(rig.receive(3))
  rig.run(rig.broker.trim('jobs', 0, 4))
  rig.pass(60_000)
  expect(rangesOf(rig)).toEqual([
    [1, 2, 'cancelled'],
    [3, 4, 'unreadable'],
  ])
})

test('covers the compacted jobs, which another replica may still have', () => {
  const rig = start({ cleanup: 'compact', segmentMs: 1_000 }).add(3)
  rig.pass(120_000)
  rig.put()
  expect(rig.receive().map(({ offset }) => offset)).toEqual([2])
  expect(rangesOf(rig).map(([from, until]) => [from, until])).toEqual([[0, 2]])
})

test('covers a batch that the queue has skipped as corrupt, and that is readable later', () => {
  const rig = start().put().add(2).add(1)
  using _ = spyOn(RecordSlicer.prototype, 'take').mockImplementationOnce(function (this: RecordSlicer) {
    this.corruptUntilOffset = 2
    return { offsets: [], keyHashes: [], batches: [], expired: [], bytes: 0 }
  })
  rig.settle(rig.receive())
  expect(answers(rig, 0, 1, 2)).toEqual(['unreadable', 'unreadable', 'completed'])
})

test('knows the jobs that every set of tags has selected, and no record that a waiting receiver has skipped', () => {
  const rig = start().put({ tags: ['a'] })
  rig.produce('jobs', tagged('a', 'b'))
  rig.settle(rig.receive())
  rig.produce('jobs', tagged('b'))
  void rig.restart().receiving(1, { waitMs: 2_000 })
  rig.pass(200)
  rig.put({ tags: ['a', 'b'] }).pass(3_000)
  rig.produce('jobs', tagged('b'))
  rig.settle(rig.receive(1, { waitMs: 1_000 }))
  expect(answers(rig, 0, 1, 2, 3)).toEqual(['completed', 'tags-changed', 'tags-changed', 'completed'])
})

test('distrusts the endings from before a data loss in the state of the queue', () => {
  const rig = start().put().add(2)
  rig.settle(rig.receive(1))
  Object.defineProperty(stateOf(rig), 'stateLossEpoch', { value: 7 })
  rig.settle(rig.receive(1))
  expect(answers(rig, 0, 1)).toEqual(['data-loss', 'completed'])
})

test('forgets the endings of offsets that new records reuse', () => {
  const rig = start().put().add(3)
  rig.run(rig.broker.queues.purge(JOBS_QUEUE))
  const { name } = stateOf(rig)
  const coordinator = rig.broker.queues.coordinators.localCoordinator(`${name.topicId}/q`)!
  rig.run(coordinator.submit({ kind: 'truncate', ...name, partition: 0, from: 3, end: 1 }))
  rig.settle(rig.receive(1))
  expect(answers(rig, 0, 1, 2)).toEqual(['purged', 'completed', 'waiting'])
  using _ = spyOn(coordinator, 'rewindIfTruncated').mockResolvedValue('unknown')
  expect(answers(rig, 1)).toEqual(['unavailable'])
})

test('knows no endings from before feature level 13, and leaves none to a successor of the queue', () => {
  const rig = new QueueRig().startOnOldFolder('level 12: one of two jobs is finished')
  expect([stateOf(rig).partitions.get(0)!.endings, stateOf(rig).record!.constantTags]).toEqual([null, undefined])
  rig.settle(rig.receive(1))
  expect(answers(rig, 0, 1)).toEqual(['upgrade', 'completed'])
  rig.run(rig.broker.queues.delete(JOBS_QUEUE))
  expect(rig.broker.queues.stateBytes).toBe(0)
  rig.settle(rig.put().receive(1))
  expect(answers(rig, 0)).toEqual(['completed'])
})

test('a job that was moved to another queue has not completed', () => {
  const rig = start().put().add(2)
  rig.settle(rig.receive(1), { kind: 'ack', isMoved: true })
  rig.settle(rig.receive(1))
  expect(answers(rig.restart(), 0, 1)).toEqual(['moved', 'completed'])
})

test('wider tags select the records that the earlier tags have excluded from a buffered read', () => {
  const rig = start().put({ tags: ['a'] })
  const waiting = rig.receiving(1, { waitMs: 2_000 })
  rig.pass(10)
  rig.produce('jobs', tagged(...'abbbbbbbbbbbbbba'.split('')))
  rig.run(waiting)
  expect(rig.put({ tags: ['a', 'b'] }).receive(100)).toHaveLength(15)
})

test('a job that expires in a read that the tags have thinned out has expired', () => {
  const rig = start().put({ tags: ['a'] })
  const waiting = rig.receiving(1, { waitMs: 2_000 })
  rig.pass(10)
  rig.produce(
    'jobs',
    tagged(...'abbbbbbbbbbbbbba'.split('')).map((record) => ({ ...record, ttlMs: 1_000 })),
  )
  rig.settle(decodeDelivery(rig.run(waiting)))
  rig.pass(1_500)
  rig.produce('jobs', tagged('a'))
  rig.settle(rig.receive(1, { waitMs: 1_000 }))
  expect(answers(rig, 0, 1, 15, 16)).toEqual(['completed', 'filtered', 'expired', 'completed'])
})

test('a moved job gets a result that does not claim a completion', () => {
  const rig = start().create('out', 1, { keyIndex: 'on' }).put({ results: 'out' }).add(1)
  rig.settle(rig.receive(1, { waitMs: 1_000 }), { kind: 'ack', isMoved: true })
  expect([answers(rig, 0), rig.values('out')]).toEqual([
    ['moved'],
    ['{"status":"failed","reason":"moved","attempts":1}'],
  ])
})

function sendWithId(rig: QueueRig): void {
  const record = Object.assign(new RecordFieldSpans(), { tags: ['a'] })
  setRecordHeaders(record, [['job-id', 'j']])
  const session = rig.open('jobs')
  session.add(record, null)
  rig.run(session.finish())
}

test.each<[string, (rig: QueueRig) => unknown]>([
  ['purged', (rig) => purge(rig)],
  ['cancelled', (rig) => [cancel(rig, 1), rig.receive(1, { waitMs: 1_000 })]],
])('the result of an earlier job with the same id does not hide a %s job', (cause, end) => {
  const rig = start().create('out', 1, { keyIndex: 'on' }).put({ results: 'out' })
  sendWithId(rig)
  rig.settle(rig.receive(1, { waitMs: 1_000 }))
  sendWithId(rig)
  end(rig)
  const found = rig.run(rig.broker.queues.jobs.find({ ...JOBS_QUEUE, id: 'j' }))
  expect(found).toMatchObject({
    job: { offset: 1, attempts: 0, ending: { cause } },
    hasOtherResult: true,
  })
})

test('a result proves the completion of its own job, but not of one in a new topic with the same name', () => {
  const rig = start()
    .create('out', 1, { keyIndex: 'on' })
    .put({ results: 'out', tags: ['a'] })
  sendWithId(rig)
  rig.settle(rig.receive(1, { waitMs: 1_000 }))
  expect(answers(rig.put({ tags: ['b'] }), 0)).toEqual(['completed'])

  rig.pass(1_000)
  rig.submit({ kind: 'delete-topic', name: 'jobs' })
  rig.create('jobs', 1).put({ results: 'out', tags: ['b'] })
  sendWithId(rig)
  rig.receive(1, { waitMs: 1_000 })
  expect(answers(rig.put({ tags: ['a'] }), 0)).toEqual(['tags-changed'])
})

test('narrower tags exclude an unread record, but not a job that the queue tracks', () => {
  const rig = start().put()
  rig.produce('jobs', tagged('b'))
  rig.settle(rig.receive(), { kind: 'release' })
  rig.put({ tags: ['a'] }).produce('jobs', tagged('b'))
  expect(answers(rig, 0, 1)).toEqual(['waiting', 'filtered'])
})

const purge = (rig: QueueRig) => rig.run(rig.broker.queues.purge(JOBS_QUEUE))

test.each<[string, (rig: QueueRig) => unknown]>([
  ['a purge', (rig) => [rig.settle(rig.receive(2)), purge(rig)]],
  [
    'the creation of a queue at the end',
    (rig) => [rig.run(rig.broker.queues.delete(JOBS_QUEUE)), rig.put({}, 'latest')],
  ],
  ['a lease of a part of a read', (rig) => withLimits({ QUEUE_HELD_MAX: 2 }, () => rig.settle(rig.receive(4)))],
])('a job that reuses the offset of a completed one is delivered, if the power was lost after %s', (_, work) => {
  const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } }).start()
  work(rig.create('jobs', 1, { flush: 'os' }).put().add(4))
  expect(rig.crash(loseAllUnsynced).values('jobs')).toEqual([])
  expect(answers(rig.add(6), 0)).toEqual(['waiting'])
  expect(rig.receive()).toHaveLength(6)
})

test('a purge after a power loss covers the jobs that reuse the offsets of completed ones', () => {
  const rig = start({ flush: 'os' }).put().add(2)
  rig.settle(rig.receive())
  purge(rig.crash(loseAllUnsynced).add(3))
  expect(answers(rig, 0, 2)).toEqual(['purged', 'purged'])
})

test.each(['compact', 'delete'])(
  'covers the compacted jobs that other queues with tags have passed, under cleanup=%s',
  (cleanup) => {
    const rig = start({ cleanup: 'compact', segmentMs: 1_000 })
    for (const key of 'kkk') rig.produce('jobs', [{ key, value: 'v', tags: ['a'] }])
    rig.pass(120_000)
    rig.submit({ kind: 'alter-topic', name: 'jobs', config: { cleanup } })
    for (const [queue, kind] of [
      ['w', 'latest'],
      ['x', 'earliest'],
      ['y', 'earliest'],
    ] as const) {
      const other = { topic: 'jobs', queue, deadLetterIfNew: null, from: { kind }, settings: { tags: ['b'] } }
      rig.run(rig.broker.queues.put(other))
      const deadlineMs = rig.broker.monotonicMs() + 5_000
      void rig.broker.queues.receive(other, { recordsMax: 1, bytesMax: 999, isDone: false, deadlineMs, onPark() {} })
      rig.pass(10)
    }
    expect(rig.put({ tags: ['a'] }).receive()).toMatchObject([{ offset: 2 }])
    expect(rangesOf(rig).map(([from, until]) => [from, until])).toEqual([[0, 2]])
  },
)

test.each([null, loseAllUnsynced])('a position with the epoch of a later record repeats no job (%#)', (loss) => {
  const rig = new QueueRig({ settings: { budgets: { queueStateBytesMax: 0 } } }).start()
  rig.create('jobs', 1, { flush: 'os' }).put().add(4).settle(rig.receive(1))
  const { epoch } = stateOf(rig).partitions.get(0)!
  rig.restart().crash().add(2)
  withLimits({ QUEUE_HELD_MAX: 2 }, () => rig.settle(rig.receive()))
  expect(stateOf(rig).partitions.get(0)!.epoch).toBeGreaterThan(epoch!)
  const offsets = rig
    .crash(loss)
    .receive()
    .map(({ offset }) => offset)
  expect(offsets).toEqual(loss === null ? [3, 4, 5] : [3])
})

test.each([
  [false, ['purged', 'expired', 'expired', 'purged']],
  [true, ['purged', 'purged', 'purged', 'purged']],
])(
  'a purge leaves the ending of a job that has expired while waiting (deadLetterExpired %p)',
  (deadLetterExpired, endings) => {
    const rig = start().put({ deadLetterExpired })
    for (const ttlMs of [2_000, 2_000, 2_000, 4_000]) rig.produce('jobs', [{ value: 'v', ttlMs }])
    rig.settle(rig.receive(2).slice(1), { kind: 'release' })
    rig.pass(3_000)
    purge(rig)
    rig.pass(3_000)
    expect(answers(rig, 0, 1, 2, 3)).toEqual(endings)
  },
)

test('does not guess whether a job had expired before a purge whose time is forgotten', () =>
  withLimits({ QUEUE_ENDINGS_MAX: 1 }, () => {
    const rig = new QueueRig().startOnOldFolder('level 13: a purge whose time is forgotten')
    expect(answers(rig, 0, 1)).toEqual(['purged', 'overflow'])
  }))
