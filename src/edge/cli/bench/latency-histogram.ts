// A latency histogram with logarithmic buckets that are 1% wide. It uses constant memory, and every quantile is
// accurate to 1%.

/**
 * The resolution of the histogram. The natural logarithm of a latency is multiplied by this number to find its bucket,
 * which makes each bucket about 1% wide.
 */
const BUCKETS_PER_LOG_UNIT = 100
/** Shifts bucket indexes so that the first bucket ends at one microsecond. The last ends at about half an hour. */
const BUCKET_INDEX_OFFSET = Math.ceil(-Math.log(0.001) * BUCKETS_PER_LOG_UNIT)
const BUCKETS = BUCKET_INDEX_OFFSET + Math.ceil(Math.log(2_000_000) * BUCKETS_PER_LOG_UNIT)

export class LatencyHistogram {
  count = 0
  minMs = Infinity
  maxMs = 0
  readonly #counts = new Float64Array(BUCKETS)

  add(ms: number): void {
    const bucket = Math.floor(Math.log(ms) * BUCKETS_PER_LOG_UNIT) + BUCKET_INDEX_OFFSET
    this.#counts[Math.min(Math.max(bucket, 0), BUCKETS - 1)]++
    this.count++
    this.minMs = Math.min(this.minMs, ms)
    this.maxMs = Math.max(this.maxMs, ms)
  }

  /** Returns the latency in milliseconds at quantile `share` (0 to 1), or NaN if the histogram is empty. */
  quantile(share: number): number {
    if (this.count === 0) return Number.NaN
    let left = share * this.count
    for (const [bucket, count] of this.#counts.entries()) {
      left -= count
      if (left <= 0 && count > 0)
        return Math.min(Math.exp((bucket + 0.5 - BUCKET_INDEX_OFFSET) / BUCKETS_PER_LOG_UNIT), this.maxMs)
    }
    return this.maxMs
  }
}
