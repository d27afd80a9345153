// Tests that a queue neither drops a job nor delivers a wrong record if a read fails, is cached, or overlaps a change.

import { afterEach, describe, expect, mock, spyOn, test } from 'bun:test'
import { BatchRecordFilter } from '../../../../../src/core/storage/record/index.ts'
import { measureQueueProgress } from '../../../../../src/core/services/queues/cleanup/queue-progress.ts'
import { fetchAbsence } from '../../../../../src/core/services/queues/delivery/absence.ts'
import { decideAdmission } from '../../../../../src/core/services/queues/delivery/admission.ts'
import { readKeys, readLackingKeys } from '../../../../../src/core/services/queues/delivery/key-reading.ts'
import { fetchTruncation } from '../../../../../src/core/services/queues/delivery/truncation-detector.ts'
import { JobResultWriter } from '../../../../../src/core/services/queues/results/job-result-writer.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT, RELEASE } from './guard-rig.ts'

afterEach(() => mock.restore())

type Step = (rig: GuardRig) => unknown
const FULL_SWEEP_MS = 31_000
const UNDISTURBED: Step = () => {}
const REWIND: Step = (rig) => rig.duringNextRead(() => rig.queue.rewinds++)
const FAIL_READS: Step = (rig) => rig.fail('reads')
const FAIL_BOUNDS: Step = (rig) => rig.fail('bounds')
const UNKNOWN_TRUNCATION: Step = (rig) => spyOn(rig.coordinator, 'rewindIfTruncated').mockResolvedValue('unknown')

const cancel = (rig: GuardRig, offset: number) =>
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))

async function recreate({ broker: { queues } }: GuardRig): Promise<void> {
  await queues.delete(JOBS_QUEUE)
  await queues.put({ ...JOBS_QUEUE, settings: { tags: ['a'] }, deadLetterIfNew: null, from: { kind: 'earliest' } })
}

/** Returns a queue with three jobs, of which the second has the offset of a cancelled job that a power loss cut off. */
function withReusedCancellation(): GuardRig {
  const rig = GuardRig.with({}, { flush: 'os', keep: 'unfinished' }).add(1).restart().add(1)
  cancel(rig, 1)
  return rig.crash(loseAllUnsynced).add(2)
}

describe('delivery', () => {
  test('delivers a job that reuses the offset of a cancelled one', () => {
    expect(offsetsOf(withReusedCancellation().receive())).toEqual([0, 1, 2])
  })

  test('delivers a job alone whose worker may have crashed on it', () => {
    const rig = GuardRig.with({ attemptsMax: 2, leaseMs: 1_000 }).add(3)
    const [first, , third] = rig.receive()
    rig.settle([first, third], RELEASE)
    rig.pass(9_000)
    expect([rig.receive(), rig.receive(), rig.receive()].map(offsetsOf)).toEqual([[0], [1], [2]])
  })

  test('counts the deleted unread jobs of a queue with tags as lost', () => {
    const rig = GuardRig.with({ tags: ['a'] })
    rig.produce('jobs', Array(3).fill({ value: 'job', tags: ['a'] }))
    rig.run(rig.broker.trim('jobs', 0, 2))
    expect([offsetsOf(rig.receive()), rig.describe().totals!.lost]).toEqual([[2], 2])
  })

  test.each([true, false])('counts compacted jobs as lost only if the queue existed: %p', (existed) => {
    const rig = new GuardRig().start().create('jobs', 1, { cleanup: 'compact', segmentMs: 1_000, keep: 'recent' })
    if (existed) rig.put()
    rig.add(3).pass(25_000)
    expect([offsetsOf(rig.put().receive()), rig.describe().totals!.lost]).toEqual([[2], existed ? 2 : 0])
  })

  test('keeps the selected jobs of a fair queue that a read has passed without looking for them', () => {
    const rig = GuardRig.with({ fair: true }).add(1_030, String)
    rig.receive(1_000, { isDone: true })
    rig.run(rig.restart().broker.trim('jobs', 0, 1_024))
    expect(rig.receive()).toHaveLength(6)
  })

  test('ends the round of a fair queue that is deleted while it reads ahead', () => {
    const rig = GuardRig.with({ fair: true }).add(2)
    rig.receive(1)
    rig.add(1).duringNextRead(() => rig.broker.queues.delete(JOBS_QUEUE))
    expect(rig.run(rig.receiving())).toMatchObject({ kind: 'unknown-queue' })
  })

  test.each([false, true])('does not deliver a trimmed record from memory (returning: %p)', (isReturning) => {
    const rig = GuardRig.with().add(4)
    if (isReturning) rig.settle(rig.receive(), RELEASE)
    rig.receive(1)
    rig.run(rig.broker.trim('jobs', 0, 3))
    expect(offsetsOf(rig.receive())).toEqual([3])
    expect(rig.describe().totals!.lost).toBe(2)
  })

  test.each([false, true])('reads records again that compaction may have removed (returning: %p)', (isReturning) => {
    const rig = GuardRig.with({}, { cleanup: 'compact' }).add(4)
    if (isReturning) rig.settle(rig.receive(), RELEASE)
    rig.receive(1)
    rig.pass(1_100)
    const read = spyOn(rig.leader, 'readBorrowed')
    rig.receive(1)
    expect(read).toHaveBeenCalled()
  })

  test.each([false, true])(
    'does not deliver a returning job after its TTL (deadLetterExpired: %p)',
    (deadLetterExpired) => {
      const rig = GuardRig.with({ deadLetterExpired })
      rig.produce('jobs', [{ value: 'a', ttlMs: 1_000 }])
      rig.settle(rig.receive(), RELEASE)
      rig.pass(1_100)
      expect([rig.receive(), rig.describe().places[0].held.dead]).toEqual([[], Number(deadLetterExpired)])
    },
  )

  test('keeps a returning job that cannot be read, and delivers it to the waiting receiver later', () => {
    const rig = GuardRig.with().add(1)
    rig.settle(rig.receive(), RELEASE)
    rig.fail('reads')
    const respond = mock()
    void rig.receiving(1, { waitMs: 9_000 }).then(respond)
    rig.pass(100)
    spyOn(rig.host, 'positionIn').mockRestore()
    rig.pass(1_100)
    expect(respond.mock.calls).toMatchObject([[{ parts: [{ partition: 0 }] }]])
  })

  test('does not lease the records that it read before a rewind', () => {
    const rig = GuardRig.with().add(2)
    rig.duringNextRead(async () => {
      rig.queue.rewinds++
      await rig.broker.trim('jobs', 0, 1)
    })
    expect(offsetsOf(rig.receive())).toEqual([1])
  })

  test('does not lease the records that it read for a deleted queue to its successor', () => {
    const rig = GuardRig.with().add(2)
    rig.duringNextRead(() => recreate(rig))
    expect(rig.receive()).toEqual([])
  })

  test('reads the jobs again whose lease was refused', () => {
    const rig = GuardRig.with().add(2)
    rig.duringNextRead(() => spyOn(rig.coordinator, 'submit').mockResolvedValueOnce({ kind: 'moved' }))
    expect(offsetsOf(rig.receive())).toEqual([0, 1])
  })

  test('delivers nothing from a truncated partition until the queue has moved back', () => {
    const rig = GuardRig.with({}, { flush: 'os' }).add(1).restart().add(2)
    rig.receive(3, { isDone: true })
    UNKNOWN_TRUNCATION(rig.crash(loseAllUnsynced).add(3))
    expect(rig.run(rig.receiving())).toEqual({ kind: 'coordinator-loading' })
    mock.restore()
    expect(offsetsOf(rig.receive())).toEqual([1, 2, 3])
  })

  test('waits while results cannot be stored, or the key of a leased job is unknown', () => {
    const rig = GuardRig.with().add(2)
    const admit = (keys: 'complete' | 'advanced' | 'failed', holds: boolean): string =>
      decideAdmission(rig.queue, keys, { holdsDeliveries: () => holds }, rig.coordinator.turnsOf(rig.queue).rate, 0)
        .kind
    expect([admit('complete', false), admit('complete', true)]).toEqual(['serve', 'wait'])
    rig.receive(1)
    rig.put({ fair: true, inFlightPerKeyMax: 1 })
    expect([admit('advanced', false), admit('failed', false)]).toEqual(['repeat', 'wait'])
  })

  test('assumes neither an intact log nor an expired record if the leader does not answer', () => {
    const rig = GuardRig.with().add(1)
    rig.receive()
    const { host, queue } = rig
    spyOn(host, 'positionIn').mockResolvedValue({ kind: 'loading' })
    expect(rig.run(fetchTruncation(host, queue, 0))).toBeNull()
    expect(rig.run(fetchAbsence(host, queue.name.topicId, 0)).logStartOffset).toBe(Infinity)
  })
})

describe('reading keys', () => {
  test.each([
    ['succeeds', UNDISTURBED],
    ['fails', FAIL_READS],
    ['overlaps a rewind', REWIND],
  ])('stores keys only from a valid read, which here %s', (_, step) => {
    const rig = GuardRig.with().add(1)
    step(rig)
    const command = rig.run(readKeys(rig.host, rig.queue, 0, [0, 5]))
    expect(command && [...command.keyHashes.keys()]).toEqual(step === UNDISTURBED ? [0] : null)
  })

  test.each([
    ['succeeds', UNDISTURBED],
    ['fails', FAIL_READS],
    ['lacks the start of the log', FAIL_BOUNDS],
    ['overlaps a rewind', REWIND],
  ])('resumes a deferred key with its own tags and only from a valid read, which here %s', (_, step) => {
    withLimits({ QUEUE_RECORDS_PER_KEY_MAX: 2 }, () => {
      const rig = GuardRig.with({ order: 'key', tags: ['a'] })
      rig.produce(
        'jobs',
        ['a', 'a', 'a', 'b', 'a'].map((tag) => ({ key: 'k', value: tag, tags: [tag] })),
      )
      rig.settle(rig.receive(9, { perKeyMax: 2 }))
      step(rig)
      const [command] = rig.run(Array.fromAsync(readLackingKeys(rig.host, rig.queue)))
      expect({ command }).toMatchObject({ command: step === UNDISTURBED ? { offsets: [2, 4] } : null })
    })
  })

  test('does not end a change to key order before it has read every key', () => {
    const rig = GuardRig.with().add(2)
    rig.settle(rig.receive(), RELEASE)
    rig.fail('reads')
    void rig.broker.queues.setOrder(JOBS_QUEUE, 'key')
    rig.pass(2_000)
    expect(rig.queue.record!.isReordering).toBe(true)
    mock.restore()
    rig.pass(2_000)
    expect(offsetsOf(rig.receive())).toEqual([0])
  })
})

describe('sweeping', () => {
  test('does not skip an unread job', () => {
    const rig = GuardRig.with({}, { keep: 'unfinished' }).add(2)
    rig.pass(FULL_SWEEP_MS)
    expect(rig.receive()).toHaveLength(2)
  })

  test('does not skip a job whose offset was reused after the check for a truncation', () => {
    const rig = withReusedCancellation()
    spyOn(rig.coordinator, 'rewindIfTruncated').mockResolvedValue('intact')
    rig.pass(FULL_SWEEP_MS)
    expect(rig.describe().places[0].nextOffset).toBeLessThan(2)
  })

  test('does not skip the jobs that were deleted just before its read without counting them', () => {
    const rig = GuardRig.with({}, { keep: 'unfinished' }).add(3)
    spyOn(rig.coordinator, 'rewindIfTruncated').mockImplementationOnce(() =>
      rig.broker.trim('jobs', 0, 2).then(() => 'intact'),
    )
    rig.pass(2 * FULL_SWEEP_MS)
    expect(rig.describe().totals!.lost).toBe(2)
  })

  test.each([
    ['reads', FAIL_READS],
    ['lookups of the bounds', FAIL_BOUNDS],
  ])('keeps the ready jobs if %s fail', (_, step) => {
    const rig = GuardRig.with().add(2)
    rig.settle(rig.receive(), RELEASE)
    step(rig)
    rig.pass(FULL_SWEEP_MS)
    mock.restore()
    expect(rig.receive()).toHaveLength(2)
  })

  test('keeps the ready jobs that lie past the end of one read', () => {
    const rig = GuardRig.with()
    for (let i = 0; i < 8; i++) rig.produce('jobs', ['x'.repeat(100_000)])
    rig.settle(rig.receive(), RELEASE)
    rig.pass(11_000)
    expect(rig.receive()).toHaveLength(8)
  })

  test.each([false, true])(
    'keeps an expired job that is dead or will be (deadLetterExpired: %p)',
    (deadLetterExpired) => {
      const rig = GuardRig.with({ deadLetterExpired })
      rig.produce('jobs', [{ value: 'a', ttlMs: 1_000 }])
      rig.settle(rig.receive(), deadLetterExpired ? RELEASE : REJECT)
      rig.pass(11_000)
      rig.receive()
      expect(rig.describe().places[0].held.dead).toBe(1)
    },
  )

  test.each([false, true])(
    'counts a job that is deleted during the sweep as lost (bounds unknown: %p)',
    (isUnknown) => {
      const rig = GuardRig.with().add(2)
      const [first, second] = rig.receive()
      rig.settle([first], { ...REJECT, isDead: false, delayMs: 60_000 })
      rig.settle([second], RELEASE)
      const { host } = rig
      rig.duringNextRead(async () => {
        await rig.broker.trim('jobs', 0, 1)
        if (isUnknown) rig.fail('bounds', host)
      })
      rig.pass(11_000)
      mock.restore()
      rig.pass(11_000)
      expect(rig.describe().totals!.lost).toBe(1)
    },
  )

  test.each<[string, Step]>([
    ['nothing interferes', UNDISTURBED],
    ['a truncation cannot be ruled out', UNKNOWN_TRUNCATION],
    ['the queue rewinds', REWIND],
    [
      'the tags change',
      (rig) =>
        rig.duringNextRead(() =>
          rig.broker.queues.put({
            ...JOBS_QUEUE,
            settings: { tags: [] },
            deadLetterIfNew: null,
            from: { kind: 'earliest' },
          }),
        ),
    ],
  ])('skips the records of other tags only after a valid read, during which %s', (_, step) => {
    const rig = GuardRig.with({ tags: ['a'] }, { keep: 'unfinished' }).add(2)
    step(rig)
    rig.pass(FULL_SWEEP_MS)
    expect(rig.describe().places[0].nextOffset).toBe(step === UNDISTURBED ? 2 : 0)
  })

  test('does not apply its findings to a queue that was created again meanwhile', () => {
    const rig = GuardRig.with().add(2)
    rig.settle(rig.receive(), RELEASE)
    rig.run(rig.broker.trim('jobs', 0, 1))
    const { coordinator, queue } = rig
    rig.duringNextRead(() => spyOn(coordinator, 'queue').mockReturnValue(null))
    rig.pass(11_000)
    expect(queue.partitions.get(0)!.unacknowledgedCounts.ready).toBe(2)
  })

  test('tells cleanup the epoch of the position, and reserves a partition without a position whole', () => {
    const rig = GuardRig.with().add(2)
    rig.receive()
    const machine = { queuesOf: () => [rig.queue], reservations: { of: () => [new Map()] } }
    expect(measureQueueProgress(machine as never, rig.broker.image.topicNamed('jobs')!)).toMatchObject({
      partitions: [{ firstOffset: 0, nextOffset: 2, epoch: rig.leader.leaderEpoch }],
      reserved: [{ partition: 0, offset: 0 }],
      deletingCount: 0,
    })
  })
})

test('a peek reports jobs that cannot be read, instead of listing none', () => {
  const rig = GuardRig.with().add(1)
  rig.receive()
  const peek = () =>
    rig.run(rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'leased', recordsMax: 9, bytesMax: 999 }))
  expect(peek()).toMatchObject({ parts: [{ partition: 0 }] })
  FAIL_READS(rig)
  expect(peek()).toMatchObject({ kind: 'unreadable' })
})

test('a peek leaves out the jobs of a corrupt batch, and lists the later ones', () => {
  const rig = GuardRig.with().add(1).add(1)
  rig.receive()
  const open = spyOn(BatchRecordFilter.prototype, 'open')
  const peek = () =>
    rig.run(rig.broker.queues.jobs.peek({ ...JOBS_QUEUE, state: 'leased', recordsMax: 9, bytesMax: 999 }))
  const offsets = () => peek().parts.flatMap(({ held }) => [...held.keys()])
  open.mockReturnValueOnce(false)
  expect(offsets()).toEqual([1])
  open.mockReturnValue(false)
  expect(offsets()).toEqual([])
  open.mockRestore()
})

describe('cancelling and retrying', () => {
  test.each<[string, Step, number, object]>([
    ['the job cannot be read', FAIL_READS, 0, { kind: 'unreadable' }],
    ['the bounds are unknown', FAIL_BOUNDS, 0, { kind: 'unreadable' }],
    ['a truncation cannot be ruled out', UNKNOWN_TRUNCATION, 0, { kind: 'unreadable' }],
    ['the queue rewinds', REWIND, 0, { kind: 'coordinator-loading' }],
    [
      'the queue is created again',
      (rig) => rig.duringNextRead(() => recreate(rig)),
      0,
      { kind: 'coordinator-loading' },
    ],
    ['the offset has no record yet', UNDISTURBED, 1, { job: null }],
    ['the record has other tags', (rig) => rig.put({ tags: ['a'] }), 0, { job: null }],
  ])('cancels nothing if %s', (_, step, offset, reply) => {
    const rig = GuardRig.with().add(1)
    step(rig)
    expect(cancel(rig, offset)).toMatchObject(reply)
    mock.restore()
    expect(rig.put({ tags: [] }).add(1).receive()).toHaveLength(2)
  })

  test('cancels nothing if the result cannot be stored', () => {
    const rig = GuardRig.with().create('results', 1, { keyIndex: 'on' }).put({ results: 'results' }).add(1)
    spyOn(JobResultWriter.prototype, 'storeCancellation').mockResolvedValue({ kind: 'no-space' })
    expect([cancel(rig, 0), offsetsOf(rig.receive())]).toEqual([{ kind: 'no-space' }, [0]])
  })

  test('warns of each retry that is due after the retention of its own job', () => {
    const rig = GuardRig.with({}, { retentionMs: 100_000 }).add(1).restart(50_000).add(2)
    const jobs = rig.receive()
    const isLate = (offset: number, delayMs: number): boolean => {
      const settlement = { ...REJECT, isDead: false, delayMs }
      const reply = rig.run(rig.broker.queues.settle({ ...JOBS_QUEUE, receipts: [jobs[offset]], settlement }))
      return 'isLate' in reply && reply.isLate === true
    }
    expect([isLate(1, 70_000), isLate(2, 110_000), isLate(0, 70_000)]).toEqual([false, true, true])
  })
})

test('a lease of a new partition is refused while the queue has unread jobs from before the resize', () => {
  const rig = GuardRig.with({ order: 'key' }).add(2)
  rig.run(rig.broker.submit({ kind: 'resize-topic', name: 'jobs', count: 2 }))
  rig.pass(1_000)
  const lease = { lease: 'lease', leaseMs: 1_000, isDone: false, recordsMax: 1, logStartOffset: 0 }
  const next = { from: 0, nextOffset: 1, offsets: [0], keyHashes: [1] }
  const records = { partition: 1, redeliveries: [], gone: [], expired: [], next }
  expect(rig.run(rig.coordinator.submit({ kind: 'take', ...rig.queue.name, ...lease, ...records })).kind).toBe('moved')
})
