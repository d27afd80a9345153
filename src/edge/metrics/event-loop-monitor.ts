// Measures how long the event loop is blocked, and by which kind of task. A timer is due every 100 ms. If it fires
// late, other work blocked the loop or the process was not scheduled. Each task reports its kind by calling
// `beginTask`, and the callbacks that it schedules inherit that kind. While the timer is overdue the loop is never
// idle, so the time between two `beginTask` calls is the duration of one task. Tasks that finish before the timer is
// due are not measured, which keeps the overhead low. Work that does not call `beginTask` is attributed to the
// preceding task.

import type { Clock, Codec, Histogram, Meter } from '../../core/foundation/ports/index.ts'

const TIMER_INTERVAL_MS = 100
const STALL_THRESHOLD_MS = 50
/** The default task kind. It applies after each timer tick, until a task calls `beginTask`. */
const UNLABELLED_TASK_KIND = 'other'

export class EventLoopMonitor {
  readonly #meter: Meter
  readonly #taskHistograms = new Map<string, Histogram>()
  #dueMs = Infinity
  /** Kind of the task that is currently running. */
  #kind = UNLABELLED_TASK_KIND
  #taskStartMs = 0
  /** Duration of the longest task since the timer became due. */
  #longestMs = 0
  #longestKind = UNLABELLED_TASK_KIND

  constructor(meter: Meter) {
    this.#meter = meter
  }

  /**
   * Starts the measurement timer and returns a function that stops it. `onTick` runs with each measurement, which
   * spares an idle broker a second timer.
   */
  start(onTick?: (nowMs: number) => void): () => void {
    const lag = this.#meter.histogram('naru_loop_lag_seconds')
    const stalls = this.#meter.counter('naru_loop_stalls_total')
    this.#histogramFor(UNLABELLED_TASK_KIND)
    this.#dueMs = performance.now() + TIMER_INTERVAL_MS
    const timer = setInterval(() => {
      const nowMs = performance.now()
      const lateMs = Math.max(0, nowMs - this.#dueMs)
      lag.observe(lateMs / 1000)
      if (lateMs > STALL_THRESHOLD_MS) stalls.add(1)
      this.beginTask(UNLABELLED_TASK_KIND, nowMs)
      if (this.#longestMs > 0) this.#histogramFor(this.#longestKind).observe(this.#longestMs / 1000)
      this.#longestMs = 0
      this.#dueMs = nowMs + TIMER_INTERVAL_MS
      onTick?.(nowMs)
    }, TIMER_INTERVAL_MS)
    timer.unref()
    return () => clearInterval(timer)
  }

  /** Marks the start of a task. `kind` becomes a metric label, so it must come from a fixed set. */
  beginTask(kind: string, nowMs = performance.now()): void {
    if (nowMs > this.#dueMs) {
      const blockedMs = nowMs - Math.max(this.#taskStartMs, this.#dueMs)
      if (blockedMs > this.#longestMs) {
        this.#longestMs = blockedMs
        this.#longestKind = this.#kind
      }
    }
    this.#kind = kind
    this.#taskStartMs = nowMs
  }

  /** Wraps `clock` so that each callback inherits the kind of the task that scheduled it. */
  instrumentClock(clock: Clock): Clock {
    const instrumentClock = (run: () => void): (() => void) => {
      const kind = this.#kind
      return () => {
        this.beginTask(kind)
        run()
      }
    }
    return {
      now: () => clock.now(),
      monotonic: () => clock.monotonic(),
      wakeAt: (monotonicMs, wake) => clock.wakeAt(monotonicMs, instrumentClock(wake)),
      yieldToEventLoop: (run) => clock.yieldToEventLoop(instrumentClock(run)),
    }
  }

  /**
   * Wraps `codec` so that the code that runs after an asynchronous compression or decompression inherits the kind of
   * the calling task.
   */
  instrumentCodec(codec: Codec): Codec {
    const instrumentClock = async <Result>(pending: Promise<Result>): Promise<Result> => {
      const kind = this.#kind
      const result = await pending
      this.beginTask(kind)
      return result
    }
    return {
      ...codec,
      compressAsync: (kind, bytes) => instrumentClock(codec.compressAsync(kind, bytes)),
      inflateAsync: (kind, bytes, bytesMax) => instrumentClock(codec.inflateAsync(kind, bytes, bytesMax)),
    }
  }

  #histogramFor(kind: string): Histogram {
    const known = this.#taskHistograms.get(kind)
    if (known !== undefined) return known
    const steps = this.#meter.histogram('naru_loop_step_seconds', { kind })
    this.#taskHistograms.set(kind, steps)
    return steps
  }
}
