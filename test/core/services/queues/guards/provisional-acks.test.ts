// Tests when an acknowledgement may be provisional, and what its confirmation reports.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { limits } from '../../../../../src/core/foundation/base/index.ts'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import { ResultsMonitor } from '../../../../../src/core/services/queues/results/results-monitor.ts'
import { QueueLocator } from '../../../../../src/core/services/queues/service/queue-locator.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf, RELEASE } from './guard-rig.ts'

afterEach(() => mock.restore())

const RESULT_BYTES_MAX = 5_048

function withJobs(settings: Partial<QueueSettings> = {}, count = 6) {
  const rig = new GuardRig()
    .start()
    .create('jobs')
    .create('results', 1, { keyIndex: 'on', recordBytesMax: RESULT_BYTES_MAX })
  rig.put({ results: 'results', deadLetter: null, leaseMs: 600_000, ...settings })
  rig.produce(
    'jobs',
    Array.from({ length: count }, (_, n) => ({ value: `${n}`, headers: { 'job-id': `${n}` } })),
  )
  return { rig, jobs: rig.receive(count) }
}

const ackOf = (receipts, values?) => ({ ...JOBS_QUEUE, receipts, settlement: { kind: 'ack', values } }) as const
const accept = (rig, receipts, values?) => rig.broker.queues.acknowledgeProvisionally(ackOf(receipts, values))
const confirm = (rig, receipts, values?) => rig.run(rig.broker.queues.settle(ackOf(receipts, values)))
const resultsOf = (rig) => rig.values('results').map((text) => JSON.parse(text).value ?? null)

/** Refuses every settlement until the mocks are restored. */
const refuseSettlements = (kind) => spyOn(QueueLocator.prototype, 'submit').mockResolvedValue({ kind })

test('unconfirmed acknowledgements are stored together, each with its own value, and are then forgotten', () => {
  const { rig, jobs } = withJobs()
  const accepted = [accept(rig, [jobs[0]], ['"a"']), accept(rig, [jobs[1]]), accept(rig, jobs.slice(2, 4), ['1', '2'])]
  expect([accepted, resultsOf(rig)]).toEqual([[true, true, true], []])
  rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS)
  expect([resultsOf(rig), rig.describe().totals!.completed]).toEqual([['a', null, 1, 2], 4])
  rig.pass(2_000)
  expect(rig.broker.queues.provisionalAcks.isEmpty).toBe(true)
})

test('a queue without results accepts an acknowledgement only if it has no value', () => {
  const { rig, jobs } = withJobs({ results: null })
  expect([accept(rig, [jobs[0]], ['1']), accept(rig, [jobs[0]])]).toEqual([false, true])
  expect([confirm(rig, [jobs[0]]), rig.describe().totals!.completed]).toEqual([{ lost: [] }, 1])
})

test.each([
  ['key order', { order: 'key' }],
  ['a limit on leased jobs', { inFlightMax: 50 }],
  ['a limit for each key', { fair: true, inFlightPerKeyMax: 50 }],
  ['one attempt', { attemptsMax: 1 }],
] as const)('a queue with %s accepts none', (_, settings) => {
  const { rig, jobs } = withJobs(settings)
  expect(accept(rig, [jobs[0]])).toBe(false)
})

test.each([0, 2])('a first attempt is accepted if attemptsMax is %d', (attemptsMax) => {
  const { rig, jobs } = withJobs({ attemptsMax })
  expect(accept(rig, [jobs[0]])).toBe(true)
})

test('a request is refused whole if it is empty or no acknowledgement, or if one of its jobs is not running', () => {
  const { rig, jobs } = withJobs()
  const [running, repeated, released, again, cancelled] = jobs
  rig.settle([again], RELEASE)
  rig.receive(1)
  rig.settle([released], RELEASE)
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset: cancelled.offset } }))
  expect(accept(rig, [repeated])).toBe(true)
  for (const job of [repeated, released, again, cancelled]) expect(accept(rig, [running, job])).toBe(false)
  const release = { ...JOBS_QUEUE, receipts: [running], settlement: RELEASE }
  expect([accept(rig, []), rig.broker.queues.acknowledgeProvisionally(release)]).toEqual([false, false])
  expect(accept(rig, [running])).toBe(true)
})

test('a job that was leased before a restart is refused, because its own limit of attempts is unknown', () => {
  const { rig, jobs } = withJobs()
  const later = rig.restart().add(1).receive(1)
  expect([accept(rig, [later[0], jobs[0]]), accept(rig, later)]).toEqual([false, true])
})

test('a result is refused if it might not fit, or while results cannot be stored', () => {
  const { rig, jobs } = withJobs()
  const textOf = (length: number): string => JSON.stringify('日'.repeat(length - 2))
  expect(accept(rig, jobs.slice(0, 2), ['1', textOf(1_001)])).toBe(false)
  expect(accept(rig, jobs.slice(0, 2), ['1', textOf(1_000)])).toBe(true)
  expect([confirm(rig, jobs.slice(0, 2)), resultsOf(rig)]).toEqual([{ lost: [] }, [1, '日'.repeat(998)]])
  spyOn(ResultsMonitor.prototype, 'obstacleOf').mockReturnValue('the topic is full')
  expect(accept(rig, [jobs[2]])).toBe(false)
})

test('unstored acknowledgements are bounded by their number', () =>
  withLimits({ PROVISIONAL_ACKS_MAX: 4 }, () => {
    const { rig, jobs } = withJobs()
    expect([jobs.slice(0, 3), jobs.slice(3, 5), [jobs[3]], [jobs[4]]].map((some) => accept(rig, some))).toEqual([
      true,
      false,
      true,
      false,
    ])
    // Half of the bound is stored without a delay.
    rig.pass(20)
    expect([resultsOf(rig).length, accept(rig, [jobs[4]])]).toEqual([3, true])
  }))

test('their memory is bounded, and is returned when they are forgotten', () =>
  withLimits({ PROVISIONAL_ACKS_BYTES_MAX: 2_000 }, () => {
    const { rig, jobs } = withJobs()
    const value = JSON.stringify('x'.repeat(298))
    expect(jobs.slice(0, 3).map((job) => accept(rig, [job], [value]))).toEqual([true, true, false])
    rig.pass(2_000)
    expect(jobs.slice(2, 5).map((job) => accept(rig, [job], [value]))).toEqual([true, true, false])
  }))

test.each(['coordinator-loading', 'no-space', 'results-unavailable', 'unknown-outcome'])(
  'after %s, none is confirmed or accepted until a retry has stored the earlier ones',
  (kind) => {
    const { rig, jobs } = withJobs()
    accept(rig, [jobs[0]], ['"a"'])
    refuseSettlements(kind)
    expect(confirm(rig, [jobs[0]], ['"a"'])).toMatchObject({ kind })
    rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS + 1)
    expect(accept(rig, [jobs[1]])).toBe(false)
    rig.pass(5_000)
    mock.restore()
    rig.pass(1_000)
    expect([resultsOf(rig), accept(rig, [jobs[1]])]).toEqual([['a'], true])
  },
)

test('a confirmation reports the lost receipts by their positions in the confirmation', () => {
  const { rig, jobs } = withJobs()
  accept(rig, jobs.slice(0, 3), ['0', '1', '2'])
  rig.settle([jobs[2]], RELEASE)
  expect([confirm(rig, [jobs[2], jobs[0]]), resultsOf(rig)]).toEqual([{ lost: [0] }, [0, 1]])
})

test('a confirmation that also has an ordinary acknowledgement stores both', () => {
  const { rig, jobs } = withJobs()
  accept(rig, [jobs[0]], ['0'])
  expect([confirm(rig, jobs.slice(0, 2), ['0', '1']), resultsOf(rig)]).toEqual([{ lost: [] }, [0, 1]])
})

test('a confirmation shares the write of its acknowledgements', () => {
  const { rig, jobs } = withJobs()
  const submit = spyOn(QueueLocator.prototype, 'submit')
  accept(rig, jobs.slice(0, 2), ['0', '1'])
  expect([confirm(rig, [jobs[0]]), confirm(rig, [jobs[1]])]).toEqual([{ lost: [] }, { lost: [] }])
  rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS)
  expect(submit).toHaveBeenCalledTimes(1)
})

test('a stored batch does not hide an earlier one that still waits for the disk', () => {
  const { rig, jobs } = withJobs()
  refuseSettlements('no-space')
  accept(rig, [jobs[0]])
  confirm(rig, [jobs[0]])
  mock.restore()
  expect([accept(rig, [jobs[1]]), confirm(rig, [jobs[1]])]).toEqual([true, { lost: [] }])
  rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS + 1)
  expect(accept(rig, [jobs[2]])).toBe(false)
})

test('a confirmation reports a job that was cancelled while its acknowledgement could not be stored', () => {
  const { rig, jobs } = withJobs()
  refuseSettlements('no-space')
  accept(rig, jobs.slice(0, 2))
  confirm(rig, [jobs[0]])
  mock.restore()
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset: 1 } }))
  rig.pass(600)
  expect(confirm(rig, [jobs[1], jobs[0]])).toEqual({ lost: [0], cancelled: [0] })
})

test('another queue is not affected, and a missing queue or a full disk accepts none', () => {
  const { rig, jobs } = withJobs()
  accept(rig, [jobs[0]])
  const elsewhere = { ...ackOf([jobs[1]]), queue: 'other' }
  expect(rig.broker.queues.acknowledgeProvisionally(elsewhere)).toBe(false)
  expect(rig.run(rig.broker.queues.settle(elsewhere))).toMatchObject({ kind: 'unknown-queue' })
  rig.pass(2_000)
  rig.fill()
  rig.run(rig.broker.queues.settle({ ...JOBS_QUEUE, receipts: [jobs[1]], settlement: RELEASE }))
  expect(accept(rig, [jobs[2]])).toBe(false)
})

test('a cancellation finds an accepted job finished', () => {
  const { rig, jobs } = withJobs()
  accept(rig, [jobs[0]], ['0'])
  const cancelling = rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset: 0 } })
  expect([rig.run(cancelling), resultsOf(rig)]).toMatchObject([{ isCancelled: false }, [0]])
})

test('a stop tries a failed write once more, and accepts no further acknowledgement', () => {
  const { rig, jobs } = withJobs({}, 2)
  accept(rig, [jobs[0]], ['0'])
  refuseSettlements('no-space')
  rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS)
  mock.restore()
  rig.run(rig.broker.queues.provisionalAcks.close())
  expect([resultsOf(rig), accept(rig, [jobs[1]])]).toEqual([[0], false])
  rig.crash().pass(700_000)
  expect(offsetsOf(rig.receive())).toEqual([1])
})

test('a hundred jobs in a row need at most one sync for four', () => {
  const { rig, jobs } = withJobs({}, 1)
  rig.add(100)
  // The disk counts this down at each sync.
  rig.disk.syncsUntilFailure = 1_000
  for (let running = jobs; running.length > 0; running = rig.receive(1)) {
    expect(accept(rig, running, ['1'])).toBe(true)
    rig.pass(0.3)
  }
  rig.pass(limits.PROVISIONAL_ACKS_SPAN_MS)
  expect(rig.describe().totals!.completed).toBe(101)
  expect(1_000 - rig.disk.syncsUntilFailure).toBeWithin(1, 26)
})
