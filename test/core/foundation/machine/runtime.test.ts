import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { type SubmitResult, RecordReplayError } from '../../../../src/core/foundation/machine/index.ts'
import {
  type TrackedSubmission,
  CounterMachineRig,
  Counters,
  counterRecordCodec,
  type CounterReply,
} from './counters.ts'
import { flushMicrotasks } from './fake-clock.ts'

const committedValue = (value: number): SubmitResult<CounterReply> => ({
  kind: 'committed',
  reply: { kind: 'is', value },
})

test('a state machine replies to a write once its records commit, and to a read or a rejected command once all earlier records commit', async () => {
  const bench = await new CounterMachineRig().open()
  const first = bench.add('a', 1)
  const second = bench.add('a', 1, 1)
  const refusal = bench.add('a', -9)
  const read = bench.read()
  await flushMicrotasks()
  expect([first.got, second.got, refusal.got, read.got]).toEqual(['parked', 'parked', 'parked', 'parked'])
  expect(bench.runtime.committedView).toEqual({})

  bench.journal.commit(1)
  await flushMicrotasks()
  expect(first.got).toEqual(committedValue(1))
  expect(bench.runtime.committedView).toEqual({ a: 1 })
  expect([second.got, refusal.got, read.got]).toEqual(['parked', 'parked', 'parked'])

  bench.journal.commit(3)
  await flushMicrotasks()
  expect(second.got).toEqual(committedValue(3))
  expect(refusal.got).toEqual({ kind: 'committed', reply: { kind: 'below-zero', value: 3 } })
  expect(read.got).toEqual({ kind: 'committed', reply: { a: 3 } })

  const quiet = bench.read()
  await flushMicrotasks()
  expect(quiet.got).toEqual({ kind: 'committed', reply: { a: 3 } })
  expect(bench.published).toEqual([{}, { a: 1 }, { a: 3 }])
})

test('if uncommitted records are lost from its log, a state machine fails the callers that depend on them and reloads its state', async () => {
  const bench = await new CounterMachineRig().open()
  const kept = bench.add('a', 1)
  const lost = bench.add('a', 5)
  const misled = bench.read()
  bench.journal.lose(1, 'none')
  const during = bench.add('a', 1)
  await flushMicrotasks()
  expect(lost.got).toEqual({ kind: 'lost', outcome: 'none' })
  expect(misled.got).toEqual({ kind: 'lost', outcome: 'none' })
  expect(during.got).toEqual({ kind: 'refused', reason: 'loading' })
  expect(kept.got).toBe('parked')

  const after = bench.add('a', 1)
  bench.journal.commit()
  await flushMicrotasks()
  expect(kept.got).toEqual(committedValue(1))
  expect(after.got).toEqual(committedValue(2))
  expect(bench.published).toEqual([{}, { a: 1 }, { a: 1 }, { a: 2 }])
})

test.each([[{}], [null]])('a reload publishes the view %j even if nothing new is committed', async (view) => {
  const create = () => Object.assign(new Counters(), { view: () => view })
  const bench = await new CounterMachineRig().open(undefined, { create })
  bench.add('a', 1)
  bench.journal.commit()
  bench.add('a', 5)
  bench.published.length = 0
  bench.journal.lose(1, 'none')
  await flushMicrotasks()
  expect(bench.published).toEqual([view])
})

test('a state machine restarts its reload if more uncommitted records are lost from its log during the reload', async () => {
  const bench = await new CounterMachineRig().open()
  bench.add('a', 1)
  bench.add('a', 2)
  let open!: () => void
  bench.journal.gate = new Promise((resolve) => {
    open = resolve
  })
  bench.journal.lose(1, 'unknown')
  await flushMicrotasks()
  expect(bench.runtime.phase).toBe('loading')
  bench.journal.lose(0, 'unknown')
  open()
  await flushMicrotasks()
  expect(bench.runtime.phase).toBe('active')
  const read = bench.read()
  await flushMicrotasks()
  expect(read.got).toEqual({ kind: 'committed', reply: {} })
})

test('a state machine keeps its state unchanged if its log rejects the append for a command', async () => {
  const bench = await new CounterMachineRig().open()
  bench.journal.refuseWith = 'disk-full'
  const refused = bench.add('a', 1)
  await flushMicrotasks()
  expect(refused.got).toEqual({ kind: 'refused', reason: 'disk-full' })
  bench.journal.refuseWith = null
  const read = bench.read()
  await flushMicrotasks()
  expect(read.got).toEqual({ kind: 'committed', reply: {} })
})

test('opening a state machine fails if its log contains a record of an unknown kind', async () => {
  const bench = new CounterMachineRig()
  bench.journal.append([{ key: null, value: new TextEncoder().encode('{"kind":"multiplied"}') }])
  bench.journal.committedEnd = 1
  await expect(bench.open()).rejects.toThrow(RecordReplayError)
})

test('a state machine rejects a command whose handler throws, and still processes later commands', async () => {
  const bench = await new CounterMachineRig().open()
  const good = bench.add('a', 1)
  const bad = bench.add('throws', 1)
  bench.journal.commit()
  await flushMicrotasks()
  expect(bad.got).toEqual({ kind: 'refused', reason: 'undecided', why: expect.stringContaining('planted') })
  expect([good.got, bench.undecided.length, bench.failures]).toEqual([committedValue(1), 1, []])
  const next = bench.add('a', 1)
  bench.journal.commit()
  await flushMicrotasks()
  expect(next.got).toEqual(committedValue(2))
})

test('a state machine that verifies its records rejects a command whose record could not be loaded', async () => {
  const decode = (): never => {
    throw new Error('unreadable')
  }
  const options = { records: { ...counterRecordCodec, decode }, isVerified: () => true }
  const bench = await new CounterMachineRig().open(undefined, options)
  const added = bench.add('a', 1)
  await flushMicrotasks()
  expect(added.got).toEqual({ kind: 'refused', reason: 'undecided', why: expect.stringContaining('unreadable') })
  expect([bench.journal.endOffset, bench.runtime.phase]).toEqual([0, 'active'])
})

test('if applying a record throws, the state machine stops and reports an unknown outcome for that command, but earlier commands complete', async () => {
  const bench = await new CounterMachineRig().open()
  const before = bench.add('a', 1)
  const poison = bench.add('poison', 1)
  const after = bench.add('a', 1)
  bench.journal.commit()
  await flushMicrotasks()
  expect([before.got, poison.got]).toEqual([committedValue(1), { kind: 'lost', outcome: 'unknown' }])
  expect(after.got).toEqual({ kind: 'refused', reason: 'failed' })
  expect([bench.runtime.phase, bench.failures.length]).toEqual(['failed', 1])
  const restarted = new CounterMachineRig()
  Object.assign(restarted, { journal: bench.journal })
  await expect(restarted.open()).rejects.toThrow('planted')
})

test('a state machine timer submits its command when it fires, and restarts with its full duration after the state is reloaded', async () => {
  const bench = await new CounterMachineRig().open()
  bench.add('a', 7)
  void bench.runtime.submit({ kind: 'lease', name: 'a', ms: 100 })
  bench.journal.commit()
  await flushMicrotasks()
  bench.clock.advance(60)
  expect(bench.journal.endOffset).toBe(2)

  const restarted = new CounterMachineRig()
  Object.assign(restarted, { journal: bench.journal, clock: bench.clock })
  await restarted.open()
  await bench.runtime.close()
  bench.clock.advance(99)
  expect(bench.journal.endOffset).toBe(2)
  bench.clock.advance(1)
  expect(bench.journal.endOffset).toBe(3)
  bench.journal.commit()
  await flushMicrotasks()
  expect(restarted.runtime.committedView).toEqual({})
})

test.each(['disk-full', 'not-leading', 'overloaded'] as const)(
  'a state machine timer retries its command if the log rejects the append with %s',
  async (refusal) => {
    const bench = await new CounterMachineRig().open()
    void bench.runtime.submit({ kind: 'lease', name: 'a', ms: 100 })
    bench.journal.commit()
    bench.journal.refuseWith = refusal
    bench.clock.advance(100)
    await flushMicrotasks()
    expect(bench.journal.endOffset).toBe(1)
    bench.journal.refuseWith = null
    bench.clock.advance(1_000)
    expect(bench.journal.endOffset).toBe(2)
  },
)

test('closing a state machine cancels all its timers and waits for appended records to commit', async () => {
  const bench = await new CounterMachineRig().open()
  void bench.runtime.submit({ kind: 'lease', name: 'a', ms: 100 })
  let closed = false
  void bench.runtime.close().then(() => {
    closed = true
  })
  await flushMicrotasks()
  expect(closed).toBe(false)
  bench.journal.commit()
  await flushMicrotasks()
  expect(closed).toBe(true)
  expect(bench.clock.alarmCount).toBe(0)
  expect((await bench.runtime.submit({ kind: 'expire', name: 'a' })).kind).toBe('refused')
})

test('a snapshot covers only committed records, and the snapshot plus the log restores the same state', async () => {
  const bench = await new CounterMachineRig().open(100)
  for (let i = 0; i < 5; i++) bench.add('a', 1)
  expect(bench.journal.snapshot).toBeNull()
  bench.journal.commit(2)
  expect(bench.journal.snapshot).toBeNull()
  bench.journal.commit()
  await flushMicrotasks()
  expect(bench.journal.snapshotsSaved).toBe(1)
  expect(bench.journal.snapshot!.nextOffset).toBeLessThan(5)
  const restarted = new CounterMachineRig()
  Object.assign(restarted, { journal: bench.journal })
  await restarted.open()
  expect(restarted.runtime.committedView).toEqual({ a: 5 })
})

const step = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('add' as const),
      name: fc.constantFrom('a', 'b'),
      by: fc.array(fc.integer({ min: -3, max: 4 }), { maxLength: 3 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('commit' as const), share: fc.double({ min: 0, max: 1, noNaN: true }) }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('lose' as const), share: fc.double({ min: 0, max: 1, noNaN: true }) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('settle' as const) }) },
)

test('if log records are randomly committed or lost, the replies and the state of a state machine match a replay of its log', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      const bench = await new CounterMachineRig().open(200)
      const { journal } = bench
      const answers: { answer: TrackedSubmission<CounterReply>; name: string }[] = []
      // A batch is committed or lost atomically, so commits and losses can stop only at batch boundaries.
      const ends: number[] = []
      const between = (share: number): number => {
        const place = journal.committedEnd + Math.round((journal.endOffset - journal.committedEnd) * share)
        return ends.findLast((end) => end <= place && end > journal.committedEnd) ?? journal.committedEnd
      }
      for (const s of steps) {
        if (s.kind === 'add') {
          answers.push({ answer: bench.add(s.name, ...s.by), name: s.name })
          ends.push(journal.endOffset)
        }
        if (s.kind === 'commit') journal.commit(between(s.share))
        else if (s.kind === 'lose') {
          const from = between(s.share)
          while (ends.length > 0 && ends.at(-1)! > from) ends.pop()
          journal.lose(from, 'unknown')
        } else if (s.kind !== 'add') await flushMicrotasks()
      }
      await flushMicrotasks()
      journal.commit()
      await flushMicrotasks()
      expect(bench.failures).toEqual([])
      for (const { answer } of answers) expect(answer.got).not.toBe('parked')
      const live = bench.runtime.committedView
      const restarted = new CounterMachineRig()
      Object.assign(restarted, { journal })
      await restarted.open()
      expect(restarted.runtime.committedView).toEqual(live)
      for (const name of ['a', 'b']) {
        const last = answers.findLast(
          (a) => a.name === name && a.answer.got !== 'parked' && a.answer.got.kind === 'committed',
        )
        if (last === undefined || last.answer.got === 'parked' || last.answer.got.kind !== 'committed') continue
        expect(live[name] ?? 0).toBe(last.answer.got.reply.value)
      }
    }),
    { numRuns: 200 },
  )
})
