// Runs the transaction state machine with a virtual clock. Timers fire when `wait` advances past them. `reload`
// rebuilds the machine from the compacted log, which has the latest record of each key in any order.

import type { PartitionLoss, TransactionId } from '../../../../../src/core/foundation/base/index.ts'
import {
  type TransactionCommand,
  TransactionMachine,
  transactionRecordCodec,
  type TransactionReply,
  type TransactionLogRecord,
} from '../../../../../src/core/services/transactions/index.ts'
import type { TimerChange } from '../../../../../src/core/foundation/machine/index.ts'

type BeginCommand = Extract<TransactionCommand, { kind: 'begin' }>
interface PendingTimer {
  readonly atMs: number
  readonly command: TransactionCommand
}

export class TransactionMachineRig {
  now = 1_000_000
  /** The latest stored record of each key. */
  readonly log = new Map<string, TransactionLogRecord>()
  /** The accepted data losses of the partitions to which transactions write, by partition number. */
  readonly losses = new Map<number, PartitionLoss[]>()
  #machine = newMachine(this)
  readonly #timers = new Map<string, PendingTimer>()
  #nextId = 100

  ask(command: TransactionCommand): TransactionReply {
    const { records, reply, timers = [] } = this.#machine.decide(command, this.now)
    this.#change(timers)
    for (const record of records) {
      const stored = transactionRecordCodec.encode(record)
      const key = new TextDecoder().decode(stored.key!)
      const read = transactionRecordCodec.decode(stored)
      if (stored.value === null) this.log.delete(key)
      else this.log.set(key, read)
      this.#change(this.#machine.apply(read))
    }
    return reply
  }

  /** Begins a transaction as a coordinator does, and allocates a new producer id if the state machine requests one. */
  begin(fields: Partial<BeginCommand> = {}): TransactionReply {
    const command: BeginCommand = {
      kind: 'begin',
      name: null,
      timeoutMs: 60_000,
      fresh: null,
      partitions: [],
      request: null,
      ...fields,
    }
    const reply = this.ask(command)
    if (reply.kind !== 'needs-producer-id') return reply
    return this.ask({ ...command, fresh: { producerId: this.#nextId++, secret: 'c0ffee' } })
  }

  begun(fields: Partial<BeginCommand> = {}): TransactionId {
    const reply = this.begin(fields)
    if (reply.kind !== 'begun') throw new Error(`it did not begin: ${JSON.stringify(reply)}`)
    return reply.id
  }

  end(id: TransactionId, isCommitted: boolean, result: string | null = null): TransactionReply {
    return this.ask({ kind: 'end', id, by: 'holder', isCommitted, result })
  }

  complete({ producerId, producerEpoch }: TransactionId): void {
    this.ask({ kind: 'complete', producerId, producerEpoch })
  }

  wait(ms: number): void {
    const untilMs = this.now + ms
    for (;;) {
      const [next] = [...this.#timers].filter(([, due]) => due.atMs <= untilMs).sort((a, b) => a[1].atMs - b[1].atMs)
      if (next === undefined) break
      this.#timers.delete(next[0])
      this.now = next[1].atMs
      this.ask(next[1].command)
    }
    this.now = untilMs
  }

  reload(isReversed = false, lossEpoch = 0): void {
    this.#machine = newMachine(this, lossEpoch)
    this.#timers.clear()
    const records = [...this.log.values()]
    for (const record of isReversed ? records.reverse() : records) this.#change(this.#machine.apply(record))
  }

  #change(changes: readonly TimerChange<TransactionCommand>[]): void {
    for (const change of changes) {
      if (change.afterMs === null) this.#timers.delete(change.timer)
      else this.#timers.set(change.timer, { atMs: this.now + change.afterMs, command: change.command })
    }
  }
}

function newMachine(rig: TransactionMachineRig, lossEpoch = 0): TransactionMachine {
  return new TransactionMachine({
    tokenOf: (secret, id, epoch) => `${secret}.${id}.${epoch}`,
    lossesOf: (_, partition) => rig.losses.get(partition) ?? [],
    lossEpoch,
  })
}
