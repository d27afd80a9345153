// Tests a state machine on a replicated state log: applying committed records as a follower, becoming leader and
// stepping down.

import { expect, test } from 'bun:test'
import { CounterMachineRig, type CounterRecord, counterRecordCodec } from './counters.ts'
import { flushMicrotasks } from './fake-clock.ts'

const encodeAddedRecord = (name: string, by: number) =>
  counterRecordCodec.encode({ kind: 'added', name, by } satisfies CounterRecord)

async function openFollower(snapshotBytes?: number): Promise<CounterMachineRig> {
  const bench = new CounterMachineRig()
  bench.journal.isLeading = false
  return bench.open(snapshotBytes)
}

test('a state machine on a follower applies committed records and rejects commands and reads', async () => {
  const bench = await openFollower()
  expect(bench.runtime.phase).toBe('following')
  bench.journal.arrive([encodeAddedRecord('a', 1), encodeAddedRecord('a', 2)])
  bench.journal.arrive([encodeAddedRecord('b', 1)])
  await flushMicrotasks()
  expect(bench.runtime.committedView).toEqual({ a: 3, b: 1 })
  bench.journal.log.push(encodeAddedRecord('a', 9))
  const asked = bench.add('a', 1)
  const read = bench.read()
  await flushMicrotasks()
  expect([asked.got, read.got]).toEqual([
    { kind: 'refused', reason: 'following' },
    { kind: 'refused', reason: 'following' },
  ])
  expect(bench.runtime.committedView).toEqual({ a: 3, b: 1 })
})

test('a new state machine leader applies its entire log before handling commands, and exposes only committed state', async () => {
  const bench = await openFollower()
  bench.journal.arrive([encodeAddedRecord('a', 1)])
  await flushMicrotasks()
  bench.journal.log.push(encodeAddedRecord('a', 10))
  bench.journal.lead()
  expect(bench.add('a', 1).got).toBe('parked')
  await flushMicrotasks()
  expect(bench.runtime.phase).toBe('active')
  const sum = bench.add('a', 5)
  await flushMicrotasks()
  expect([sum.got, bench.runtime.committedView]).toEqual(['parked', { a: 1 }])
  bench.journal.commit()
  await flushMicrotasks()
  expect(sum.got).toEqual({ kind: 'committed', reply: { kind: 'is', value: 16 } })
  expect(bench.runtime.committedView).toEqual({ a: 16 })
})

test('a state machine leader that steps down discards its uncommitted state and applies the records of the new leader', async () => {
  const bench = await openFollower()
  bench.journal.lead()
  await flushMicrotasks()
  bench.add('a', 1)
  bench.journal.commit()
  const lost = bench.add('a', 5)
  bench.journal.follow()
  await flushMicrotasks()
  expect(lost.got).toEqual({ kind: 'lost', outcome: 'unknown' })
  expect(bench.runtime.phase).toBe('following')
  bench.journal.arrive([encodeAddedRecord('a', 2)])
  await flushMicrotasks()
  expect(bench.runtime.committedView).toEqual({ a: 3 })
})

test('a replicated state machine becomes active with the correct state if leadership changes repeatedly while it loads its log', async () => {
  const bench = await openFollower()
  bench.journal.arrive([encodeAddedRecord('a', 1)])
  await flushMicrotasks()
  let open!: () => void
  bench.journal.gate = new Promise((resolve) => (open = resolve))
  bench.journal.lead()
  bench.journal.follow()
  bench.journal.lead()
  bench.journal.log.push(encodeAddedRecord('a', 2))
  await flushMicrotasks()
  expect(bench.runtime.phase).toBe('loading')
  open()
  bench.journal.commit()
  await flushMicrotasks()
  expect([bench.runtime.phase, bench.runtime.committedView]).toEqual(['active', { a: 3 }])
})

test('installing a snapshot on a follower replaces the entire state of its state machine', async () => {
  const bench = await openFollower()
  bench.journal.arrive([encodeAddedRecord('a', 1)])
  await flushMicrotasks()
  bench.journal.restore(50, [encodeAddedRecord('b', 7)])
  await flushMicrotasks()
  bench.journal.arrive([encodeAddedRecord('b', 1)])
  await flushMicrotasks()
  expect([bench.runtime.phase, bench.runtime.committedView]).toEqual(['following', { b: 8 }])
})

test('a follower saves its own state machine snapshots as its log grows', async () => {
  const bench = await openFollower(100)
  for (let i = 0; i < 10; i++) {
    bench.journal.arrive([encodeAddedRecord('a', 1)])
    await flushMicrotasks()
  }
  expect(bench.journal.snapshotsSaved).toBeGreaterThan(2)
  const { nextOffset } = bench.journal.snapshot!
  expect(bench.journal.snapshot!.records).toEqual([encodeAddedRecord('a', nextOffset)])
})

test('state machine timers run only on the leader, and restart with their full duration when a follower becomes leader', async () => {
  const bench = await openFollower()
  bench.journal.arrive([encodeAddedRecord('a', 3), counterRecordCodec.encode({ kind: 'leased', name: 'a', ms: 100 })])
  await flushMicrotasks()
  bench.clock.advance(1_000)
  expect(bench.clock.alarmCount).toBe(0)
  bench.journal.lead()
  await flushMicrotasks()
  bench.clock.advance(99)
  await flushMicrotasks()
  expect(bench.journal.log).toHaveLength(2)
  bench.clock.advance(2)
  await flushMicrotasks()
  expect(bench.journal.log).toHaveLength(3)
  bench.journal.follow()
  await flushMicrotasks()
  expect(bench.journal.log).toHaveLength(2)
  bench.clock.advance(1_000)
  await flushMicrotasks()
  expect(bench.journal.log).toHaveLength(2)
})

test.each([true, false])(
  'state machine reads and rejected commands return only after the broker has checked that it is still the leader (still leader: %p)',
  async (leads) => {
    const bench = await new CounterMachineRig().open()
    let confirm!: (leads: boolean) => void
    bench.journal.confirmation = new Promise((resolve) => (confirm = resolve))
    const read = bench.read()
    const refusal = bench.add('a', -1)
    await flushMicrotasks()
    expect([read.got, refusal.got]).toEqual(['parked', 'parked'])
    confirm(leads)
    await flushMicrotasks()
    const lost = { kind: 'lost', outcome: 'none' } as const
    expect(read.got).toEqual(leads ? { kind: 'committed', reply: {} } : lost)
    expect(refusal.got).toEqual(leads ? { kind: 'committed', reply: { kind: 'below-zero', value: 0 } } : lost)
  },
)
