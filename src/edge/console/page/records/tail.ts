// A topic as it is written: the newest records, and each that comes, once. While the user reads, nothing moves under the eyes: what comes
// is held, counted, and shown when it is asked for.

import { signal } from '@preact/signals'
import { Live, type LiveState, type Reset, type Wanted } from '../api/live.ts'
import type { ShownRecord } from '../api/record.ts'

/** Shown at most; of those that are held too. */
const KEPT_MAX = 5_000
/** Between two times that rows are drawn. Nobody reads faster, and a browser that lays out every frame anew does nothing else. */
const DRAWN_EVERY_MS = 250

export class Tail {
  /** The newest first. */
  readonly rows = signal<readonly ShownRecord[]>([])
  readonly state = signal<LiveState>({ kind: 'connecting' })
  /** How many have come since the user reads. */
  readonly heldCount = signal(0)
  /** How many were pushed out by newer ones, seen or not. */
  readonly leftOutCount = signal(0)
  /** The last time that records were gone before they were read. */
  readonly reset = signal<Reset | null>(null)
  readonly #live: Live
  /** The newest last. */
  #held: ShownRecord[] = []
  /** All that were there or have come. */
  #count: number
  #isHolding = false
  #timer = 0
  #drawnAt = 0

  /** `before`: what stands below the first record that comes. */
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

  /** Shows nothing new until `release`. */
  hold(): void {
    this.#isHolding = true
  }

  release(): void {
    this.#isHolding = false
    this.#show()
  }

  /** After an end that the broker has given reasons for. */
  again(): void {
    this.#live.start()
  }

  close(): void {
    clearTimeout(this.#timer)
    this.#live.stop()
  }

  /** The first is drawn at once. */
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
