// A state log in virtual time. Appends commit after a delay or are lost, and the disk may be full. The log survives
// process crashes, and compaction keeps the latest record of each key.

import type {
  StateLog,
  StateLogAppendResult,
  StateLogListener,
  StateLogRefusal,
  StoredRecord,
} from '../../../src/core/foundation/machine/index.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'

interface Entry {
  readonly offset: number
  /** End offset of the entry's batch. A batch survives or is lost atomically. */
  readonly batchEnd: number
  readonly stored: StoredRecord
}

/** The stored log contents, shared by successive processes. */
export class SimStateLogStorage {
  entries: Entry[] = []
  endOffset = 0
  committedEnd = 0

  /** Removes and returns all entries at or above `from`, which must be the start of a batch. */
  cut(from: number): Entry[] {
    const at = this.entries.findIndex(({ offset }) => offset >= from)
    this.endOffset = from
    return at < 0 ? [] : this.entries.splice(at)
  }

  /** Compacts the committed part of the log: keeps the latest record of each key and drops tombstones. */
  compact(): void {
    const text = ({ stored }: Entry): string => String(stored.key)
    const latest = new Map<string, number>()
    for (const entry of this.entries) if (entry.offset < this.committedEnd) latest.set(text(entry), entry.offset)
    this.entries = this.entries.filter(
      (entry) =>
        entry.offset >= this.committedEnd || (latest.get(text(entry)) === entry.offset && entry.stored.value !== null),
    )
  }
}

export class SimStateLog implements StateLog {
  readonly isLeading = true
  readonly isOnlyReplica = false
  isFull = false
  readonly #log: SimStateLogStorage
  readonly #clock: SimClock
  readonly #random: SimRandom
  readonly #times: { readonly commitMs: number }
  #listener!: StateLogListener
  /** Incremented when appends are lost, which cancels the commits in flight. */
  #round = 0

  constructor(log: SimStateLogStorage, clock: SimClock, random: SimRandom, times: { readonly commitMs: number }) {
    this.#log = log
    this.#clock = clock
    this.#random = random
    this.#times = times
    // The log has a single replica, so every entry that survived a crash is committed.
    log.committedEnd = log.endOffset
  }

  get endOffset(): number {
    return this.#log.endOffset
  }

  get committedEnd(): number {
    return this.#log.committedEnd
  }

  listen(listener: StateLogListener): void {
    this.#listener = listener
  }

  confirm(): null {
    return null
  }

  append(records: readonly StoredRecord[]): StateLogAppendResult | StateLogRefusal {
    if (this.isFull) return { kind: 'disk-full' }
    const baseOffset = this.#log.endOffset
    const batchEnd = baseOffset + records.length
    records.forEach((stored, i) => this.#log.entries.push({ offset: baseOffset + i, batchEnd, stored }))
    this.#log.endOffset = batchEnd
    const round = this.#round
    this.#clock.after(this.#random.exponential(this.#times.commitMs), () => {
      if (round !== this.#round || batchEnd <= this.#log.committedEnd) return
      this.#log.committedEnd = batchEnd
      this.#listener.onCommitted(batchEnd)
    })
    return { kind: 'appended', baseOffset }
  }

  readSnapshot(): Promise<number> {
    return Promise.resolve(0)
  }

  async read(from: number, upTo: number, visit: (record: StoredRecord, offset: number) => void): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.after(this.#random.exponential(20), resolve))
    for (const { offset, stored } of this.#log.entries) if (offset >= from && offset < upTo) visit(stored, offset)
  }

  saveSnapshot(): Promise<never> {
    throw new Error('a compacted log needs no snapshot')
  }

  /**
   * Discards some uncommitted batches. Batches reported with an unknown outcome may still survive. Returns false if
   * there are none.
   */
  lose(): boolean {
    const pending = this.#log.entries.filter(({ offset }) => offset >= this.#log.committedEnd)
    if (pending.length === 0) return false
    const begins = [this.#log.committedEnd, ...new Set(pending.map(({ batchEnd }) => batchEnd))].slice(0, -1)
    const from = this.#random.pick(begins)
    const outcome = this.#random.pick(['none', 'unknown'] as const)
    this.#round++
    const lost = this.#log.cut(from)
    // The entries below the truncation point are still committed, as a new leader would commit them.
    if (from > this.#log.committedEnd) {
      this.#log.committedEnd = from
      this.#listener.onCommitted(from)
    }
    this.#listener.onLost(from, outcome)
    if (outcome === 'unknown' && this.#random.chance(0.5)) {
      const end = this.#random.pick(lost).batchEnd
      this.#log.entries.push(...lost.filter(({ offset }) => offset < end))
      this.#log.endOffset = end
      this.#log.committedEnd = end
    }
    return true
  }

  /** Crashes the process. A random prefix of the uncommitted batches survives. */
  crash(): void {
    this.#round++
    const pending = this.#log.entries.filter(({ offset }) => offset >= this.#log.committedEnd)
    const ends = [this.#log.committedEnd, ...pending.map(({ batchEnd }) => batchEnd)]
    this.#log.cut(this.#random.pick(ends))
  }
}
