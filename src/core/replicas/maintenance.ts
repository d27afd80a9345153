// Housekeeping on the timing wheel: free space every second, then segment age and retention, a few replicas a tick so that
// thousands of partitions never hold the loop. One round over all replicas takes at least `ROUND_MS`. A log that is found due is
// compacted beside all that, one at a time in the broker: its table of keys is the memory that compaction takes.

import { Slices } from '../base/index.ts'
import type { Timed, Timers } from '../timers/index.ts'
import type { Clock } from '../ports/index.ts'
import type { DiskSpace } from '../volume/index.ts'
import type { HeldPartition } from './held-partition.ts'
import type { Replicas } from './replicas.ts'

const TICK_MS = 1_000
const ROUND_MS = 10_000
/** High watermarks are written to disk at every fifth tick. */
const CHECKPOINT_TICKS = 5

export class Maintenance implements Timed {
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #space: DiskSpace
  readonly #replicas: Replicas
  readonly #halt: (why: string, error: unknown) => void
  #round: HeldPartition[] = []
  #perTick = 0
  #ticks = 0
  #running: Promise<void> = Promise.resolve()
  /** Logs to compact, in the order they were found. */
  readonly #due = new Set<HeldPartition>()
  #isCompacting = false
  #closed = false

  constructor(
    clock: Clock,
    timers: Timers,
    space: DiskSpace,
    replicas: Replicas,
    halt: (why: string, error: unknown) => void,
  ) {
    this.#clock = clock
    this.#timers = timers
    this.#space = space
    this.#replicas = replicas
    this.#halt = halt
  }

  start(): void {
    this.#space.refresh()
    this.#timers.at(this.#timers.nowMs() + TICK_MS, this)
  }

  expire(): void {
    if (this.#closed) return
    this.#running = this.#tick()
      .catch((error: unknown) => this.#halt('housekeeping failed', error))
      .finally(() => {
        if (!this.#closed) this.#timers.at(this.#timers.nowMs() + TICK_MS, this)
      })
  }

  async close(): Promise<void> {
    this.#closed = true
    await this.#running
  }

  async #tick(): Promise<void> {
    this.#space.refresh()
    await this.#replicas.openRest()
    await this.#replicas.renewDamaged()
    if (++this.#ticks % CHECKPOINT_TICKS === 0) await this.#replicas.checkpoint()
    if (this.#round.length === 0) {
      this.#round = [...this.#replicas.held()]
      this.#perTick = Math.ceil((this.#round.length * TICK_MS) / ROUND_MS)
    }
    // Under pressure for space the whole round is done at once: retention is what frees it.
    const slices = new Slices(this.#clock)
    const count = this.#space.isSoftLow ? this.#round.length : this.#perTick
    for (const held of this.#round.splice(0, count)) {
      if (this.#closed) return
      // Housekeeping may snapshot producer state, which is incomplete until the corrupt batches are repaired.
      if (held.isClosed || held.repair?.isPossible === true) continue
      await held.live.maintain()
      if (held.live.isCompactionDue) this.#due.add(held)
      await slices.pause()
    }
    this.#compactNext()
  }

  /** Not waited for at a close: closing the partition ends it. */
  #compactNext(): void {
    const [held] = this.#due
    if (held === undefined || this.#isCompacting || this.#closed) return
    this.#due.delete(held)
    this.#isCompacting = true
    held.live
      .compact()
      .catch((error: unknown) => this.#halt('compaction failed', error))
      .finally(() => {
        this.#isCompacting = false
        this.#compactNext()
      })
  }
}
