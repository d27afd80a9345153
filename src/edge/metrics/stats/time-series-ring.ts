// Ring buffers that store the most recent samples of several time series at a fixed interval. Intervals are aligned to
// the wall clock, so that series from different brokers can be summed. An interval that was missed because the process
// stalled has no values.

/**
 * A time range of several series. The samples are at `fromMs`, `fromMs + stepMs` and so on. NaN marks a missing sample.
 */
export interface TimeSeriesRange {
  readonly fromMs: number
  readonly stepMs: number
  readonly series: Readonly<Record<string, readonly number[]>>
}

export class TimeSeriesRing {
  readonly stepMs: number
  readonly #steps: number
  readonly #names: readonly string[]
  /** One contiguous ring of `#steps` samples per series. */
  readonly #values: Float64Array
  #first = -1
  #last = -1

  constructor(names: readonly string[], stepMs: number, steps: number) {
    this.#names = names
    this.stepMs = stepMs
    this.#steps = steps
    this.#values = new Float64Array(names.length * steps).fill(Number.NaN)
  }

  get spanMs(): number {
    return this.stepMs * this.#steps
  }

  /**
   * Stores one value per series, in the order of the series names. A sample is ignored unless its interval is later
   * than the last stored interval.
   */
  put(atMs: number, values: ArrayLike<number>): void {
    const step = Math.floor(atMs / this.stepMs)
    if (step <= this.#last) return
    // If the clock jumped ahead by more than the ring's span, all earlier samples have expired.
    if (step - this.#last >= this.#steps) this.#first = step
    else for (let missed = this.#last + 1; missed < step; missed++) this.#set(missed, null)
    this.#set(step, values)
    this.#last = step
    this.#first = Math.max(this.#first, step - this.#steps + 1)
  }

  #set(step: number, values: ArrayLike<number> | null): void {
    for (let i = 0; i < this.#names.length; i++) {
      this.#values[i * this.#steps + (step % this.#steps)] = values?.[i] ?? Number.NaN
    }
  }

  /** Returns the stored samples from time `ms` onward. */
  since(ms: number): TimeSeriesRange {
    const first = Math.max(this.#first, Math.ceil(ms / this.stepMs))
    const series: Record<string, number[]> = {}
    for (const [i, name] of this.#names.entries()) {
      const values: number[] = (series[name] = [])
      for (let step = first; step <= this.#last && this.#last >= 0; step++) {
        values.push(this.#values[i * this.#steps + (step % this.#steps)])
      }
    }
    return { fromMs: first * this.stepMs, stepMs: this.stepMs, series }
  }
}

/** Stores the same series at several resolutions. The coarser rings hold averages and reach further back in time. */
export class MultiResolutionTimeSeries {
  readonly #rings: readonly TimeSeriesRing[]
  /** The running sums and counts of the samples in the current interval. Every ring except the first has an entry. */
  readonly #sums: readonly { step: number; readonly sums: Float64Array; readonly counts: Float64Array }[]

  /** Each `stepMs` in `sizes` must be a multiple of the previous one. */
  constructor(names: readonly string[], sizes: readonly { readonly stepMs: number; readonly steps: number }[]) {
    this.#rings = sizes.map(({ stepMs, steps }) => new TimeSeriesRing(names, stepMs, steps))
    this.#sums = sizes.slice(1).map(() => {
      return { step: -1, sums: new Float64Array(names.length), counts: new Float64Array(names.length) }
    })
  }

  put(atMs: number, values: ArrayLike<number>): void {
    this.#rings[0].put(atMs, values)
    for (const [i, accumulator] of this.#sums.entries()) {
      const ring = this.#rings[i + 1]
      const step = Math.floor(atMs / ring.stepMs)
      if (step !== accumulator.step) {
        if (accumulator.step >= 0) {
          ring.put(
            accumulator.step * ring.stepMs,
            accumulator.sums.map((sum, at) => sum / accumulator.counts[at]),
          )
        }
        accumulator.step = step
        accumulator.sums.fill(0)
        accumulator.counts.fill(0)
      }
      for (let at = 0; at < values.length; at++) {
        if (Number.isNaN(values[at])) continue
        accumulator.sums[at] += values[at]
        accumulator.counts[at]++
      }
    }
  }

  /** Returns the samples from time `ms` onward, at the finest resolution that reaches back that far. */
  since(ms: number, nowMs: number): TimeSeriesRange {
    const ring = this.#rings.find(({ spanMs }) => nowMs - ms <= spanMs) ?? this.#rings.at(-1)!
    return ring.since(ms)
  }
}
