// Measures how long the event loop is blocked, and by which kind of task. A timer fires every 100 ms. Its delay is the
// time for which other work blocked the loop or the process was not scheduled.
//
// Each callback labels its work by calling `beginTask`. While the timer is overdue the loop is never idle, so the time
// between two such calls is the duration of one task. Callbacks that a task schedules inherit its kind. Tasks that
// finish before the timer is due are not measured, which keeps the overhead low. Unlabelled work is attributed to the
// preceding task.

import type { Clock, Codec, Histogram, Meter } from '../../core/ports/index.ts'

const EVERY_MS = 100
const STALL_MS = 50
/** The task kind that applies after each timer tick, until a task sets its own. */
const OTHER = 'other'

export class LoopWatch {
  readonly #meter: Meter
  readonly #steps = new Map<string, Histogram>()
  #dueMs = Infinity
  /** Kind of the task that is currently running. */
  #kind = OTHER
  #sinceMs = 0
  /** Duration of the longest task since the timer became due. */
  #longestMs = 0
  #longestKind = OTHER

  constructor(meter: Meter) {
    this.#meter = meter
  }

  /** Starts the measurement timer and returns a function that stops it. */
  start(): () => void {
    const lag = this.#meter.histogram('naru_loop_lag_seconds')
    const stalls = this.#meter.counter('naru_loop_stalls_total')
    this.#stepsOf(OTHER)
    this.#dueMs = performance.now() + EVERY_MS
    const timer = setInterval(() => {
      const nowMs = performance.now()
      const lateMs = Math.max(0, nowMs - this.#dueMs)
      lag.observe(lateMs / 1000)
      if (lateMs > STALL_MS) stalls.add(1)
      this.begin(OTHER, nowMs)
      if (this.#longestMs > 0) this.#stepsOf(this.#longestKind).observe(this.#longestMs / 1000)
      this.#longestMs = 0
      this.#dueMs = nowMs + EVERY_MS
    }, EVERY_MS)
    timer.unref()
    return () => clearInterval(timer)
  }

  /** Marks the start of a task. `kind` becomes a metric label, so it must come from a fixed set. */
  begin(kind: string, nowMs = performance.now()): void {
    if (nowMs > this.#dueMs) {
      const heldMs = nowMs - Math.max(this.#sinceMs, this.#dueMs)
      if (heldMs > this.#longestMs) {
        this.#longestMs = heldMs
        this.#longestKind = this.#kind
      }
    }
    this.#kind = kind
    this.#sinceMs = nowMs
  }

  /** Wraps `clock` so that each callback inherits the kind of the task that scheduled it. */
  marked(clock: Clock): Clock {
    const marked = (run: () => void): (() => void) => {
      const kind = this.#kind
      return () => {
        this.begin(kind)
        run()
      }
    }
    return {
      now: () => clock.now(),
      monotonic: () => clock.monotonic(),
      wakeAt: (monotonicMs, wake) => clock.wakeAt(monotonicMs, marked(wake)),
      nextTurn: (run) => clock.nextTurn(marked(run)),
    }
  }

  /**
   * Wraps `codec` so that the code that runs after an asynchronous compression or decompression inherits the kind of
   * the calling task.
   */
  markedCodec(codec: Codec): Codec {
    const marked = async <Result>(asked: Promise<Result>): Promise<Result> => {
      const kind = this.#kind
      const result = await asked
      this.begin(kind)
      return result
    }
    return {
      ...codec,
      compressLater: (kind, bytes) => marked(codec.compressLater(kind, bytes)),
      inflateLater: (kind, bytes, bytesMax) => marked(codec.inflateLater(kind, bytes, bytesMax)),
    }
  }

  #stepsOf(kind: string): Histogram {
    const known = this.#steps.get(kind)
    if (known !== undefined) return known
    const steps = this.#meter.histogram('naru_loop_step_seconds', { kind })
    this.#steps.set(kind, steps)
    return steps
  }
}
