// An in-memory state log whose commits, lost records and append errors are controlled by the test.

import type {
  StateLog,
  StateLogAppendResult,
  StateLogListener,
  StateLogRefusal,
  StoredRecord,
} from '../../../../src/core/foundation/machine/index.ts'

export class FakeStateLog implements StateLog {
  readonly log: StoredRecord[] = []
  committedEnd = 0
  isLeading = true
  isOnlyReplica = false
  /** The value that `confirm` returns. */
  confirmation: Promise<boolean> | null = null
  refuseWith: StateLogRefusal['kind'] | null = null
  snapshot: { nextOffset: number; records: StoredRecord[] } | null = null
  snapshotsSaved = 0
  /** Reads wait until this promise resolves. */
  gate: Promise<void> = Promise.resolve()
  #trimmed = 0
  #listener!: StateLogListener

  get endOffset(): number {
    return this.#trimmed + this.log.length
  }

  confirm(): Promise<boolean> | null {
    return this.confirmation
  }

  listen(listener: StateLogListener): void {
    this.#listener = listener
  }

  append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal {
    if (this.refuseWith !== null) return { kind: this.refuseWith }
    const baseOffset = this.endOffset
    this.log.push(...records)
    return { kind: 'appended', baseOffset }
  }

  async readSnapshot(visit: (record: StoredRecord) => void): Promise<number> {
    await this.gate
    for (const record of this.snapshot?.records ?? []) visit(record)
    return this.snapshot?.nextOffset ?? 0
  }

  async read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void> {
    await this.gate
    for (let offset = from; offset < upTo; offset++) visit(this.log[offset - this.#trimmed], offset)
  }

  saveSnapshot(nextOffset: number, records: Iterable<StoredRecord>): Promise<'saved'> {
    this.snapshot = { nextOffset, records: [...records] }
    this.snapshotsSaved++
    this.log.splice(0, nextOffset - this.#trimmed)
    this.#trimmed = nextOffset
    return Promise.resolve('saved')
  }

  commit(end: number = this.endOffset): void {
    this.committedEnd = end
    this.#listener.onCommitted(end)
  }

  lose(from: number, outcome: 'none' | 'unknown'): void {
    this.log.length = from - this.#trimmed
    this.#listener.onLost(from, outcome)
  }

  /** Appends and commits records as if they were replicated from another broker. */
  arrive(records: readonly StoredRecord[]): void {
    this.log.push(...records)
    this.commit()
  }

  lead(): void {
    this.isLeading = true
    this.#listener.onLeading()
  }

  /** Steps down to follower and truncates the uncommitted records. */
  follow(): void {
    this.isLeading = false
    this.lose(this.committedEnd, 'unknown')
  }

  /** Replaces the log with a snapshot received from another broker. */
  restore(nextOffset: number, records: StoredRecord[]): void {
    this.snapshot = { nextOffset, records }
    this.log.length = 0
    this.#trimmed = this.committedEnd = nextOffset
    this.#listener.onRestored(nextOffset)
  }
}
