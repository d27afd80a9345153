// The core's time source. Wall-clock time can jump and is used only as data. All waits use monotonic time.

export interface Clock {
  /** Returns the wall-clock time in integer milliseconds since the Unix epoch. It can jump in either direction. */
  now(): number
  /** Returns fractional milliseconds since an arbitrary start. The value never decreases. */
  monotonic(): number
  /** Calls `wake` once, at or after `monotonicMs`. Returns a function that cancels the call. */
  wakeAt(monotonicMs: number, wake: () => void): () => void
  /** Calls `run` after the event loop has processed the input that is already pending. */
  yieldToEventLoop(run: () => void): void
}
