// Tests lazy decisions, whose replies are returned before their records are written.

import { expect, test } from 'bun:test'
import type { SubmitResult } from '../../../../src/core/foundation/machine/index.ts'
import { CounterMachineRig, type CounterReply } from './counters.ts'
import { flushMicrotasks } from './fake-clock.ts'

const committedValue = (value: number): SubmitResult<CounterReply> => ({
  kind: 'committed',
  reply: { kind: 'is', value },
})

async function openSoleReplica(snapshotBytes = 1_000_000): Promise<CounterMachineRig> {
  const bench = await new CounterMachineRig().open(snapshotBytes)
  bench.journal.isOnlyReplica = true
  return bench
}

test('a state machine command with a deferred write returns immediately, and its records are written before those of the next non-deferred command', async () => {
  const bench = await openSoleReplica()
  const notes = [bench.note('a', 1), bench.note('a', 1, 1)]
  await flushMicrotasks()
  expect(notes.map(({ got }) => got)).toEqual([committedValue(1), committedValue(3)])
  expect(bench.journal.log).toHaveLength(0)
  const added = bench.add('a', 1)
  await flushMicrotasks()
  expect(added.got).toBe('parked')
  expect(bench.journal.log).toHaveLength(4)
  bench.journal.commit()
  await flushMicrotasks()
  expect(added.got).toEqual(committedValue(4))
  expect(bench.runtime.committedView).toEqual({ a: 4 })
})

test('deferred state machine records are written after a short delay or on close, and the write is retried if the disk is full', async () => {
  const bench = await openSoleReplica()
  bench.note('a', 1)
  bench.journal.refuseWith = 'disk-full'
  bench.clock.advance(20)
  expect(bench.journal.log).toHaveLength(0)
  bench.journal.refuseWith = null
  bench.clock.advance(1_000)
  expect(bench.journal.log).toHaveLength(1)
  bench.journal.commit()
  expect(bench.runtime.committedView).toEqual({ a: 1 })
  bench.note('a', 1)
  void bench.runtime.close()
  expect(bench.journal.log).toHaveLength(2)
})

test('closing a state machine leaves no timer running even if its deferred records cannot be written', async () => {
  const bench = await openSoleReplica()
  bench.note('a', 1)
  bench.journal.refuseWith = 'not-leading'
  void bench.runtime.close()
  expect(bench.clock.alarmCount).toBe(0)
})

test('a state machine discards its deferred, unwritten records when its log reports that uncommitted records were lost', async () => {
  const bench = await openSoleReplica()
  bench.add('a', 1)
  bench.journal.commit()
  bench.note('a', 5)
  bench.journal.lose(1, 'none')
  await flushMicrotasks()
  const read = bench.read()
  await flushMicrotasks()
  expect(read.got).toEqual({ kind: 'committed', reply: { a: 1 } })
  bench.clock.advance(20)
  expect(bench.journal.log).toHaveLength(1)
})

test('a state machine command that allows a deferred write still waits for the commit if another broker could become leader', async () => {
  const bench = await new CounterMachineRig().open()
  const note = bench.note('a', 1)
  await flushMicrotasks()
  expect([note.got, bench.journal.log.length]).toEqual(['parked', 1])
  bench.journal.commit()
  await flushMicrotasks()
  expect(note.got).toEqual(committedValue(1))
})

test('deferred state machine records are all written and applied even if they do not fit in one batch', async () => {
  const bench = await openSoleReplica(Infinity)
  const name = 'n'.repeat(60_000)
  for (let i = 0; i < 40; i++) bench.note(name, 1)
  bench.add(name, 1)
  bench.journal.commit()
  await flushMicrotasks()
  expect(bench.journal.log).toHaveLength(41)
  expect(bench.runtime.committedView).toEqual({ [name]: 41 })
})
