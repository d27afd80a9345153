import { expect, test } from 'bun:test'
import {
  type StateMachineDecision,
  type StateMachine,
  type RecordCodec,
  StateMachineRuntime,
  type TimerChange,
  createUnkeyedCodec,
  UnreadableRecordError,
} from '../../../../src/core/foundation/machine/index.ts'
import { FakeClock, flushMicrotasks } from './fake-clock.ts'
import { FakeStateLog } from './fake-state-log.ts'

// A state machine of named leases, with one record key per lease. A lease can be granted, extended without writing a
// record, and removed.

interface Command {
  kind: 'grant' | 'prolong' | 'end'
  name: string
}
interface Lease {
  name: string
  isHeld: boolean
}

const LEASE_MS = 100

class Leases implements StateMachine<Command, Lease, 'done', readonly string[]> {
  readonly #held = new Set<string>()

  decide({ kind, name }: Command): StateMachineDecision<Lease, 'done', Command> {
    if (kind === 'prolong') return { records: [], reply: 'done', timers: [leaseTimer(name)] }
    const timers = kind === 'grant' ? [leaseTimer(name)] : []
    return { records: [{ name, isHeld: kind === 'grant' }], reply: 'done', timers }
  }

  apply({ name, isHeld }: Lease): readonly TimerChange<Command>[] {
    if (isHeld) this.#held.add(name)
    else this.#held.delete(name)
    return isHeld ? [leaseTimer(name)] : [{ timer: name, afterMs: null }]
  }

  view(): readonly string[] {
    return [...this.#held].sort()
  }

  snapshot(): Iterable<Lease> {
    return [...this.#held].map((name) => ({ name, isHeld: true }))
  }
}

function leaseTimer(name: string): TimerChange<Command> {
  return { timer: name, afterMs: LEASE_MS, command: { kind: 'end', name } }
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const records: RecordCodec<Lease> = {
  encode: ({ name, isHeld }) => ({ key: bytes(name), value: isHeld ? bytes('held') : null }),
  decode: ({ key, value }) => ({ name: new TextDecoder().decode(key!), isHeld: value !== null }),
}

async function openRuntime(journal: FakeStateLog, clock: FakeClock) {
  const create = (): Leases => new Leases()
  const opening = StateMachineRuntime.open<Command, Lease, 'done', readonly string[]>({
    create,
    records,
    journal,
    clock,
    snapshotBytes: Infinity,
  })
  await flushMicrotasks()
  journal.commit()
  return opening
}

test('extending a lease restarts its timer without writing a record', async () => {
  const [journal, clock] = [new FakeStateLog(), new FakeClock()]
  const runtime = await openRuntime(journal, clock)
  void runtime.submit({ kind: 'grant', name: 'a' })
  journal.commit()
  clock.advance(90)
  expect(await runtime.submit({ kind: 'prolong', name: 'a' })).toEqual({ kind: 'committed', reply: 'done' })
  clock.advance(90)
  expect(journal.endOffset).toBe(1)
  clock.advance(10)
  expect(journal.endOffset).toBe(2)
  journal.commit()
  await flushMicrotasks()
  expect(runtime.committedView).toEqual([])
})

test('a state machine command does not reset any timer if its records cannot be appended to the log', async () => {
  const [journal, clock] = [new FakeStateLog(), new FakeClock()]
  const runtime = await openRuntime(journal, clock)
  void runtime.submit({ kind: 'grant', name: 'a' })
  journal.commit()
  clock.advance(60)
  journal.refuseWith = 'disk-full'
  expect((await runtime.submit({ kind: 'grant', name: 'a' })).kind).toBe('refused')
  journal.refuseWith = null
  clock.advance(40)
  expect(journal.endOffset).toBe(2)
})

test('a tombstone removes its key, and replaying the compacted log rebuilds the same state', async () => {
  const [journal, clock] = [new FakeStateLog(), new FakeClock()]
  const runtime = await openRuntime(journal, clock)
  for (const [kind, name] of [
    ['grant', 'a'],
    ['grant', 'b'],
    ['end', 'a'],
    ['grant', 'c'],
    ['grant', 'b'],
  ] as const) {
    void runtime.submit({ kind, name })
  }
  journal.commit()
  await flushMicrotasks()
  expect(runtime.committedView).toEqual(['b', 'c'])
  expect(journal.log[2]).toEqual({ key: bytes('a'), value: null })

  const compacted = new FakeStateLog()
  compacted.append(journal.log.slice(2))
  const restarted = await openRuntime(compacted, clock)
  expect(restarted.committedView).toEqual(['b', 'c'])
})

test('the codec for state machine records without keys throws UnreadableRecordError for a tombstone', () => {
  const codec = createUnkeyedCodec<string>({
    encode: (text) => bytes(text),
    decode: (value) => new TextDecoder().decode(value),
  })
  expect(codec.decode(codec.encode('x'))).toBe('x')
  expect(() => codec.decode({ key: null, value: null })).toThrow(UnreadableRecordError)
})
