// A minimal state machine for tests: named counters that cannot go below zero and can expire.

import {
  type StateMachineDecision,
  type StateMachine,
  StateMachineRuntime,
  type SubmitResult,
  type TimerChange,
  createUnkeyedCodec,
  UnreadableRecordError,
} from '../../../../src/core/foundation/machine/index.ts'
import { FakeClock } from './fake-clock.ts'
import { FakeStateLog } from './fake-state-log.ts'

export type CounterCommand =
  | { kind: 'add'; name: string; by: number[] }
  /** Like `add`, but the reply does not wait for the records to be written. */
  | { kind: 'note'; name: string; by: number[] }
  | { kind: 'lease'; name: string; ms: number }
  | { kind: 'expire'; name: string }
export type CounterRecord =
  | { kind: 'added'; name: string; by: number }
  | { kind: 'leased'; name: string; ms: number }
  | { kind: 'gone'; name: string }
export type CounterReply = { kind: 'is'; value: number } | { kind: 'below-zero'; value: number }
export type CounterView = Readonly<Record<string, number>>

export class Counters implements StateMachine<CounterCommand, CounterRecord, CounterReply, CounterView> {
  #values = new Map<string, number>()

  decide(command: CounterCommand): StateMachineDecision<CounterRecord, CounterReply> {
    if (command.name === 'throws') throw new Error('planted: it cannot be decided')
    const value = this.#values.get(command.name) ?? 0
    if (command.kind === 'lease') return { records: [{ ...command, kind: 'leased' }], reply: { kind: 'is', value } }
    if (command.kind === 'expire')
      return { records: [{ kind: 'gone', name: command.name }], reply: { kind: 'is', value: 0 } }
    const sum = command.by.reduce((total, by) => total + by, value)
    if (sum < 0) return { records: [], reply: { kind: 'below-zero', value } }
    const records = command.by.map((by): CounterRecord => ({ kind: 'added', name: command.name, by }))
    return { records, reply: { kind: 'is', value: sum }, isLazy: command.kind === 'note' }
  }

  apply(record: CounterRecord): readonly TimerChange<CounterCommand>[] {
    const { name } = record
    if (name === 'poison') throw new Error('planted: it cannot be applied')
    if (record.kind === 'leased') {
      return [{ timer: name, afterMs: record.ms, command: { kind: 'expire', name } }]
    }
    if (record.kind === 'gone') {
      this.#values.delete(name)
      return [{ timer: name, afterMs: null }]
    }
    this.#values.set(name, (this.#values.get(name) ?? 0) + record.by)
    return []
  }

  view(): CounterView {
    return Object.fromEntries(this.#values)
  }

  snapshot(): Iterable<CounterRecord> {
    return [...this.#values].map(([name, by]): CounterRecord => ({ kind: 'added', name, by }))
  }
}

export const counterRecordCodec = createUnkeyedCodec<CounterRecord>({
  encode: (record) => new TextEncoder().encode(JSON.stringify(record)),
  decode(bytes) {
    const record = JSON.parse(new TextDecoder().decode(bytes)) as CounterRecord
    if (!['added', 'leased', 'gone'].includes(record.kind)) throw new UnreadableRecordError('kind is unknown')
    return record
  },
})

export class CounterMachineRig {
  readonly journal = new FakeStateLog()
  readonly clock = new FakeClock()
  readonly published: CounterView[] = []
  readonly failures: unknown[] = []
  readonly undecided: unknown[] = []
  runtime!: StateMachineRuntime<CounterCommand, CounterRecord, CounterReply, CounterView>

  async open(snapshotBytes = 1_000_000, options = {}): Promise<this> {
    this.runtime = await StateMachineRuntime.open({
      create: () => new Counters(),
      records: counterRecordCodec,
      journal: this.journal,
      clock: this.clock,
      snapshotBytes,
      onCommitted: (view) => this.published.push(view),
      onFailed: (error) => this.failures.push(error),
      onUndecided: (error) => this.undecided.push(error),
      ...options,
    })
    return this
  }

  add(name: string, ...by: number[]): TrackedSubmission<CounterReply> {
    return new TrackedSubmission(this.runtime.submit({ kind: 'add', name, by }))
  }

  note(name: string, ...by: number[]): TrackedSubmission<CounterReply> {
    return new TrackedSubmission(this.runtime.submit({ kind: 'note', name, by }))
  }

  read(): TrackedSubmission<CounterView> {
    return new TrackedSubmission(this.runtime.read((view) => view))
  }
}

export class TrackedSubmission<T> {
  got: SubmitResult<T> | 'parked' = 'parked'

  constructor(promise: Promise<SubmitResult<T>>) {
    void promise.then((submitted) => {
      this.got = submitted
    })
  }
}
