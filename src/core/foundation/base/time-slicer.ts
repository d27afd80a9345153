// Splits long-running work into time slices, so that the event loop can process heartbeats and client requests in
// between. Callers await `pause` after each piece of work. Awaiting only resolved promises would never yield to the
// event loop.

/**
 * Length of a time slice, short enough not to delay requests noticeably. The event loop can be blocked slightly longer,
 * because the time is checked only between pieces of work.
 */
const SLICE_MS = 2

export interface YieldingClock {
  monotonic(): number
  yieldToEventLoop(run: () => void): void
}

/** Resolves after the event loop has processed the input that is already pending. */
export function yieldToEventLoop(clock: Pick<YieldingClock, 'yieldToEventLoop'>): Promise<void> {
  return new Promise((resolve) => clock.yieldToEventLoop(resolve))
}

export class TimeSlicer {
  readonly #clock: YieldingClock
  #endMs: number
  #pendingYield: Promise<void> | null = null

  constructor(clock: YieldingClock) {
    this.#clock = clock
    this.#endMs = clock.monotonic() + SLICE_MS
  }

  /** Returns a promise that yields to the event loop if the time slice is used up, and undefined otherwise. */
  pause(): Promise<void> | undefined {
    if (this.#pendingYield === null && this.#clock.monotonic() < this.#endMs) return undefined
    this.#pendingYield ??= new Promise((resolve) => {
      this.#clock.yieldToEventLoop(() => {
        this.#pendingYield = null
        this.#endMs = this.#clock.monotonic() + SLICE_MS
        resolve()
      })
    })
    return this.#pendingYield
  }
}

/**
 * Visits all items and yields to the event loop between time slices. The collection may change meanwhile if its
 * iterator allows that.
 */
export async function forEachTimeSliced<Item>(
  clock: YieldingClock,
  items: Iterable<Item>,
  visit: (item: Item) => void,
): Promise<void> {
  const slices = new TimeSlicer(clock)
  for (const item of items) {
    visit(item)
    const pause = slices.pause()
    if (pause !== undefined) await pause
  }
}
