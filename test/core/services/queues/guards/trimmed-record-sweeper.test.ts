// Tests what a queue without receivers removes, skips and counts, and that every other job is still delivered.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { Timers } from '../../../../../src/core/foundation/timers/index.ts'
import { TrimmedRecordSweeper } from '../../../../../src/core/services/queues/cleanup/trimmed-record-sweeper.ts'
import { SimClock } from '../../../../sim/clock.ts'
import type { QueueSettings } from '../../../../../src/core/services/queues/index.ts'
import { loseAllUnsynced } from '../../../../sim/disk.ts'
import { withLimits } from '../../../../sim/small-limits.ts'
import { decodeDelivery, JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig, offsetsOf, REJECT, RELEASE } from './guard-rig.ts'

afterEach(() => mock.restore())

const SWEEP_MS = 10_500
const FULL_SWEEP_MS = 3 * SWEEP_MS
const RETRY = { ...REJECT, isDead: false, delayMs: 600_000 }
const KEPT = { keep: 'both' } as const

/** Sends a record with each letter as its tag. A capital letter expires after a second. */
function send(rig: GuardRig, letters: string): GuardRig {
  const records = Array.from(letters, (value) => ({ value, key: 'k', tags: [value.toLowerCase()] }))
  rig.produce(
    'jobs',
    records.map((one) => (one.value < 'a' ? { ...one, ttlMs: 1_000 } : one)),
  )
  return rig
}

/** Returns the position of the queue after a wait, with its counts that are not zero. */
function countAfter(rig: GuardRig, ms: number): object {
  rig.pass(ms)
  const {
    places: [{ nextOffset, held }],
    totals,
  } = rig.describe()
  const { lost, expired, deadLost } = totals!
  return Object.fromEntries(
    Object.entries({ nextOffset, ...held, lost, expired, deadLost }).filter(([, count]) => count),
  )
}

const trim = (rig: GuardRig, end: number) => rig.run(rig.broker.trim('jobs', 0, end))
const cancel = (rig: GuardRig, offset: number) =>
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: { partition: 0, offset } }))

test.each([
  [RELEASE, { ready: 1, lost: 1 }],
  [RETRY, { waiting: 1, lost: 1 }],
  [REJECT, { dead: 1, deadLost: 1 }],
])('after %j, a trimmed job is counted, and the first remaining one stays', (settlement, counts) => {
  const rig = GuardRig.with().add(3)
  rig.settle(rig.receive().slice(1), settlement)
  trim(rig, 2)
  expect(countAfter(rig, SWEEP_MS)).toEqual({ nextOffset: 3, leased: 1, ...counts })
})

test('an expired job is removed, unless it is dead', () => {
  const rig = send(GuardRig.with(), 'AaAaAa')
  for (const [jobs, settlement] of [RELEASE, RETRY, REJECT].map((one) => [rig.receive(2), one] as const))
    rig.settle(jobs, settlement)
  expect(countAfter(rig, SWEEP_MS)).toEqual({ nextOffset: 6, ready: 1, waiting: 1, dead: 2, expired: 2 })
})

test('an idle queue counts its trimmed jobs in a full sweep, apart from the cancelled ones', () => {
  const rig = GuardRig.with().add(5)
  for (const offset of [1, 3]) cancel(rig, offset)
  trim(rig, 3)
  expect([SWEEP_MS, 2 * SWEEP_MS].map((ms) => countAfter(rig, ms))).toEqual([{}, { nextOffset: 3, lost: 2 }])
  expect(offsetsOf(rig.receive())).toEqual([4])
  rig.pass(FULL_SWEEP_MS)
  expect(rig.queue.partition(0).cancelled.lowest(9)).toEqual([3])
})

test('compacted jobs are counted whether they are ready, dead or unread', () => {
  const rig = GuardRig.with({}, { cleanup: 'compact', segmentMs: 1_000, keep: 'recent' }).add(5)
  rig.settle(rig.receive(1), REJECT)
  rig.settle(rig.receive(1), RELEASE)
  rig.pass(2_000)
  rig.add(1, () => 'other')
  expect(countAfter(rig, 3 * FULL_SWEEP_MS)).toEqual({ nextOffset: 4, lost: 3, deadLost: 1 })
  expect(offsetsOf(rig.receive())).toEqual([4, 5])
})

test.each<[Partial<QueueSettings>, 'recent' | 'both', object, number[]]>([
  [{ tags: ['a'] }, 'recent', {}, [1, 4]],
  [{}, 'both', {}, [0, 1, 3, 4]],
  [{ tags: ['a'] }, 'both', { nextOffset: 5, ready: 2, expired: 1 }, [1, 4]],
  [{ tags: ['a'], order: 'key' }, 'both', { nextOffset: 5, ready: 2, expired: 1 }, [1]],
  [{ deadLetterExpired: true }, 'recent', { nextOffset: 5, ready: 4, dead: 1 }, [0, 1, 3, 4]],
])('an unserved queue with %j under keep=%s reaches %j, and keeps its jobs', (settings, keep, counts, offsets) => {
  const rig = send(GuardRig.with(settings, { keep }), 'baAba')
  expect([countAfter(rig, FULL_SWEEP_MS), offsetsOf(rig.receive())]).toEqual([counts, offsets])
})

test.each([false, true])('a queue with a recent receiver passes a job only if it is paused: %p', (paused) => {
  const rig = GuardRig.with({ tags: ['a'], paused }, KEPT)
  rig.pass(2 * SWEEP_MS)
  rig.run(Promise.race([rig.receiving(1, { waitMs: paused ? 20_000 : 0 }), rig.receiving()]))
  expect(countAfter(send(rig, 'bab'), SWEEP_MS)).toEqual(paused ? { nextOffset: 3, ready: 1 } : { nextOffset: 1 })
})

test('an unserved queue reads a limited number of jobs ahead, unless a cancelled job follows them', () => {
  withLimits({ QUEUE_HELD_MAX: 4 }, () => {
    const rig = send(GuardRig.with({ tags: ['a'] }, KEPT), 'abababaa')
    expect(countAfter(rig, FULL_SWEEP_MS + SWEEP_MS)).toEqual({ nextOffset: 4, ready: 2 })
    cancel(rig, 6)
    expect([countAfter(rig, SWEEP_MS), offsetsOf(rig.receive())]).toEqual([{ nextOffset: 8, ready: 4 }, [0, 2, 4, 7]])
  })
})

test('a queue without tags passes its jobs to free a cancelled one', () => {
  const rig = GuardRig.with({}, KEPT).add(2)
  cancel(rig, 1)
  expect([countAfter(rig, FULL_SWEEP_MS), offsetsOf(rig.receive())]).toEqual([{ nextOffset: 2, ready: 1 }, [0]])
})

test('a cancellation that a power loss has cut off does not hide the next job at its offset', () => {
  const rig = GuardRig.with({}, { flush: 'os' }).add(1).restart().add(1)
  cancel(rig, 1)
  rig.crash(loseAllUnsynced).add(1).pass(FULL_SWEEP_MS)
  expect(rig.describe().places[0].backlog).toBe(2)
})

test.each([false, true])('expired jobs die once the receivers have left, unless the queue rewinds: %p', (rewinds) => {
  const rig = send(GuardRig.with({ deadLetterExpired: true }), 'aA')
  rig.pass(500)
  rig.settle(rig.receive(), RELEASE)
  expect(countAfter(rig, 2 * SWEEP_MS)).toEqual({ nextOffset: 2, ready: 2 })
  if (rewinds) rig.duringNextRead(() => rig.queue.rewinds++)
  expect(countAfter(rig, SWEEP_MS)).toEqual({ nextOffset: 2, ...(rewinds ? { ready: 2 } : { ready: 1, dead: 1 }) })
})

test('a waiting receiver with tags loses nothing when the records of other tags are trimmed', () => {
  const rig = GuardRig.with({ tags: ['a'] })
  rig.pass(29_000)
  const receiving = rig.receiving(1, { waitMs: 20_000 })
  for (let i = 0; i < 2; i++) send(rig, 'b').pass(100)
  trim(rig, 2)
  expect(countAfter(rig, 2_000)).toEqual({ nextOffset: 2 })
  expect(offsetsOf(decodeDelivery(send(rig, 'a').run(receiving)))).toEqual([2])
})

test.each(['no-space', 'taken'])('a sweep does not repeat a write that has removed nothing (%s)', (kind) => {
  const rig = GuardRig.with({}, KEPT).add(2)
  rig.settle(rig.receive(1), RELEASE)
  const submit = rig.coordinator.submit.bind(rig.coordinator)
  let writeCount = 0
  spyOn(rig.coordinator, 'submit').mockImplementation((command) => {
    if (command.kind !== 'take') return submit(command)
    writeCount++
    return Promise.resolve({ kind: writeCount === 1 ? kind : 'no-space', records: [] } as never)
  })
  rig.pass(SWEEP_MS)
  trim(rig, 1)
  rig.pass(SWEEP_MS)
  expect(writeCount).toBe(1)
})

test.each(['queue', 'topic'])('a sweep continues with other queues if its %s is deleted during a read', (what) => {
  const rig = GuardRig.with({}, KEPT).add(2)
  const { broker } = rig
  rig.settle(rig.receive(1), RELEASE)
  rig.duringNextRead(() =>
    what === 'queue' ? broker.queues.delete(JOBS_QUEUE) : broker.submit({ kind: 'delete-topic', name: 'jobs' }),
  )
  rig.pass(SWEEP_MS)
  if (what === 'topic') rig.create('jobs')
  rig.add(1).put().settle(rig.receive(1), RELEASE)
  trim(rig, 1)
  expect([countAfter(rig, SWEEP_MS), rig.halts]).toEqual([{ nextOffset: 1, lost: 1 }, []])
})

test('the deferred jobs of a key are counted when they are trimmed, and the key continues after them', () => {
  const rig = GuardRig.with({ order: 'key' }).add(1_500)
  rig.settle(rig.receive(1), RETRY)
  rig.receive()
  expect(rig.queue.partition(0).deferred).toHaveLength(1)
  trim(rig, 1_499)
  expect([countAfter(rig, SWEEP_MS), offsetsOf(rig.receive())]).toMatchObject([{ lost: 1_499 }, [1_499]])
})

test('a sweep continues past one read, but leaves the end of a backlog to the next sweep', () => {
  const rig = send(GuardRig.with({ deadLetterExpired: true }), 'A'.repeat(2_100))
  expect(countAfter(rig, FULL_SWEEP_MS)).toEqual({ nextOffset: 2_000, dead: 2_000 })
})

test.each([false, true])('one sweep finds the expired jobs among many (deadLetterExpired: %p)', (deadLetterExpired) => {
  const rig = send(GuardRig.with({ deadLetterExpired }), `A${'a'.repeat(2_000)}A`)
  for (const jobs of [1_000, 1_000, 2].map((count) => rig.receive(count))) rig.settle(jobs, RELEASE)
  expect(countAfter(rig.put({ paused: true }), SWEEP_MS)).toMatchObject({ ready: 2_000 })
})

test('a closed sweeper visits no queue', () => {
  const clock = new SimClock()
  const listQueues = mock(() => [])
  for (const isWatching of [true, false]) {
    const sweeper = new TrimmedRecordSweeper({} as never, { timers: new Timers(clock) } as never, listQueues)
    if (isWatching) sweeper.watch()
    sweeper.close()
    sweeper.watch()
  }
  clock.pass(SWEEP_MS)
  expect(listQueues).not.toHaveBeenCalled()
})

test('jobs that expire in different sweeps each reach the dead-letter topic once', () => {
  const rig = GuardRig.with().create('dead').put({ deadLetter: 'dead', deadLetterExpired: true })
  for (const letter of 'AB') send(rig, letter).pass(FULL_SWEEP_MS)
  expect(rig.values('dead')).toEqual(['A', 'B'])
})

test('a sweep tolerates the deletion of its queue during the lookup of the bounds', () => {
  const rig = GuardRig.with().add(1)
  const { host } = rig
  const positionIn = host.positionIn.bind(host)
  rig.settle(rig.receive(), RELEASE)
  const lookup = spyOn(host, 'positionIn').mockImplementationOnce(async (...args) => {
    await rig.broker.queues.delete(JOBS_QUEUE)
    return positionIn(...args)
  })
  rig.pass(SWEEP_MS)
  expect(lookup).toHaveBeenCalled()
  expect([rig.halts, offsetsOf(rig.put().receive())]).toEqual([[], [0]])
})
