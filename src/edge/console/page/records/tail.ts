// A live tail of a topic, which shows the newest records and each new record once. While the user is reading, the list
// is paused, and new records are buffered and counted until it resumes.

import { signal } from '@preact/signals'
import { Live, type LiveState, type Reset, type Wanted } from '../api/live.ts'
import type { ShownRecord } from '../api/record.ts'

/** Maximum number of records displayed, and also the maximum number buffered. */
const KEPT_MAX = 5_000
/** Minimum interval between renders. Users cannot read faster, and rendering every frame would saturate the browser. */
const DRAWN_EVERY_MS = 250

export class Tail {
  /** The displayed records, newest first. */
  readonly rows = signal<readonly ShownRecord[]>([])
  readonly state = signal<LiveState>({ kind: 'connecting' })
  /** Number of records that have arrived since the list was paused. */
  readonly heldCount = signal(0)
  /** Number of records dropped to make way for newer ones, whether or not they were displayed. */
  readonly leftOutCount = signal(0)
  /** The most recent position reset, which means that records were deleted before they were read. */
  readonly reset = signal<Reset | null>(null)
  readonly #live: Live
  /** Records waiting to be displayed, oldest first. */
  #held: ShownRecord[] = []
  /** Total number of records, both initial and received. */
  #count: number
  #isHolding = false
  #timer = 0
  #drawnAt = 0

  /** Starts the tail. `before` contains the initial rows, which appear below the new records. */
  constructor(wanted: Wanted, before: readonly ShownRecord[]) {
    this.rows.value = before
    this.#count = before.length
    this.#live = new Live(wanted, {
      onRecords: (records) => this.#take(records),
      onReset: (reset) => (this.reset.value = reset),
      onState: (state) => (this.state.value = state),
    })
    this.#live.start()
  }

  /** Buffers new records instead of displaying them until `resume` is called. */
  hold(): void {
    this.#isHolding = true
  }

  release(): void {
    this.#isHolding = false
    this.#show()
  }

  /** Reconnects after the broker has ended the subscription with an error. */
  again(): void {
    this.#live.start()
  }

  close(): void {
    clearTimeout(this.#timer)
    this.#live.stop()
  }

  /**
   * Buffers records and schedules a throttled render. The first records after an idle period are rendered immediately.
   */
  #take(records: readonly ShownRecord[]): void {
    this.#count += records.length
    this.#held.push(...records)
    if (this.#held.length > KEPT_MAX) this.#held = this.#held.slice(-KEPT_MAX)
    if (this.#isHolding) this.heldCount.value += records.length
    else if (this.#timer === 0) {
      const waitMs = Math.max(this.#drawnAt + DRAWN_EVERY_MS - performance.now(), 0)
      this.#timer = window.setTimeout(() => this.#show(), waitMs)
    }
  }

  #show(): void {
    clearTimeout(this.#timer)
    this.#timer = 0
    if (this.#isHolding) return
    this.heldCount.value = 0
    if (this.#held.length === 0) return
    this.#drawnAt = performance.now()
    this.rows.value = [...this.#held.reverse(), ...this.rows.value].slice(0, KEPT_MAX)
    this.leftOutCount.value = this.#count - this.rows.value.length
    this.#held = []
  }
}
