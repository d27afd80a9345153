// Records the rates and the times of the jobs that this broker has coordinated, for an hour in detail and for a day. A
// queue that moves leaves its history here, so a reader combines the series of all brokers.

import type { TimeSeriesRange } from './time-series-ring.ts'

/** The running totals of a queue. */
export type QueueTotals = readonly [
  completed: number,
  failed: number,
  uncountedFailures: number,
  waitMs: number,
  waits: number,
  runMs: number,
  runs: number,
]

/** The sums of one queue in each interval of each resolution. They are current as of `atMs`. */
export interface IntervalSums {
  atMs: number
  readonly values: Float32Array<ArrayBuffer>
}

interface LocalQueue {
  readonly totals: QueueTotals
  /** The latest time up to which jobs went unrecorded, because too many queues were active. */
  missedUntilMs: number
}

const HOUR = { stepMs: 10_000, steps: 361, firstSlot: 0 }
const DAY = { stepMs: 300_000, steps: 289, firstSlot: HOUR.steps }
const ZERO_TOTALS: QueueTotals = [0, 0, 0, 0, 0, 0, 0]
const WIDTH = ZERO_TOTALS.length
/** The number of leading totals that a coordinator stores. */
const STORED_WIDTH = 3
export const SUMS_LENGTH = WIDTH * (HOUR.steps + DAY.steps)
const QUEUES_MAX = 200
/** Its first column has the seconds for which the broker has sampled. An interval without any is a gap. */
const UPTIME_KEY = ''

export class QueueHistory {
  /** By `<topic id>/<queue>`, least recently used first. Only a queue that has had jobs, or was requested, has sums. */
  readonly sums: Map<string, IntervalSums>
  /** The times of the last sample, and of the last one with jobs. NaN before the first. */
  sampledAtMs = Number.NaN
  changedAtMs = Number.NaN
  #local = new Map<string, LocalQueue>()

  constructor(saved = new Map<string, IntervalSums>()) {
    this.sums = saved
  }

  /** Takes a sample, unless the current interval has one. `isNew` means that the totals were zero at the previous one. */
  sample(nowMs: number, queues: Iterable<readonly [key: string, totals: QueueTotals, isNew: boolean]>): void {
    if (Math.floor(nowMs / HOUR.stepMs) === Math.floor(this.sampledAtMs / HOUR.stepMs)) return
    if (nowMs > this.sampledAtMs) add(this.#use(UPTIME_KEY), nowMs, [(nowMs - this.sampledAtMs) / 1_000])
    for (const [key, { atMs }] of this.sums) {
      const { stepMs, steps } = this.sums.size > QUEUES_MAX ? HOUR : DAY
      if (nowMs - atMs > stepMs * steps) this.#evict(key)
    }
    const local = new Map<string, LocalQueue>()
    for (const [key, totals, isNew] of queues) {
      const known = this.#local.get(key)
      const before = isNew ? ZERO_TOTALS : (known?.totals ?? totals)
      const hasChanged = totals.some((total, i) => total > before[i])
      const hasRoom = this.sums.has(key) || this.sums.size <= QUEUES_MAX
      local.set(key, { totals, missedUntilMs: hasChanged && !hasRoom ? nowMs : (known?.missedUntilMs ?? 0) })
      if (!hasChanged || !hasRoom) continue
      // The totals of the times start again when a coordinator reloads.
      const hasReloaded = totals.some((total, i) => total < before[i])
      add(
        this.#use(key),
        nowMs,
        totals.slice(0, hasReloaded ? STORED_WIDTH : WIDTH).map((total, i) => Math.max(0, total - before[i])),
      )
      this.changedAtMs = nowMs
    }
    this.#local = local
    this.sampledAtMs = nowMs
  }

  /** Returns the series at the finest resolution that reaches back to `sinceMs`. An unrecorded queue is recorded from now on. */
  since(key: string, sinceMs: number, nowMs: number): TimeSeriesRange {
    const resolution = nowMs - sinceMs <= HOUR.stepMs * HOUR.steps ? HOUR : DAY
    const { stepMs } = resolution
    const missedUntilMs = this.#local.get(key)?.missedUntilMs ?? 0
    if (missedUntilMs > 0 && !this.sums.has(key)) {
      if (this.sums.size > QUEUES_MAX) this.#evict(this.sums.keys().find((other) => other !== UPTIME_KEY)!)
      this.#use(key).atMs = nowMs
    }
    const uptime = this.sums.get(UPTIME_KEY)
    const last = Math.floor(Math.min(nowMs, uptime?.atMs ?? 0) / stepMs)
    let first = Math.max(Math.ceil(sinceMs / stepMs), Math.floor(missedUntilMs / stepMs) + 1)
    while (first <= last && read(uptime, resolution, first)[0] === 0) first++
    const series = {
      completedPerS: [] as number[],
      failedPerS: [] as number[],
      uncountedFailuresPerS: [] as number[],
      waitMs: [] as number[],
      runMs: [] as number[],
    }
    for (let step = first; step <= last; step++) {
      const [seconds] = read(uptime, resolution, step)
      const [completed, failed, uncounted, waitMs, waits, runMs, runs] = read(this.sums.get(key), resolution, step)
      series.completedPerS.push(completed / seconds)
      series.failedPerS.push(failed / seconds)
      series.uncountedFailuresPerS.push(uncounted / seconds)
      series.waitMs.push(waitMs / waits)
      series.runMs.push(runMs / runs)
    }
    return { fromMs: first * stepMs, stepMs, series }
  }

  #use(key: string): IntervalSums {
    const sums = this.sums.get(key) ?? { atMs: 0, values: new Float32Array(SUMS_LENGTH) }
    this.sums.delete(key)
    this.sums.set(key, sums)
    return sums
  }

  #evict(key: string): void {
    const local = this.#local.get(key)
    if (local !== undefined) local.missedUntilMs = this.sums.get(key)!.atMs
    this.sums.delete(key)
  }
}

function indexOf({ steps, firstSlot }: typeof HOUR, step: number): number {
  return WIDTH * (firstSlot + (step % steps))
}

function add(sums: IntervalSums, nowMs: number, amounts: readonly number[]): void {
  for (const resolution of [HOUR, DAY]) {
    const [before, now] = [sums.atMs, nowMs].map((ms) => Math.floor(ms / resolution.stepMs))
    // The slots in between have older sums, or later ones if the clock has moved back.
    const [from, to] = [Math.min(before, now), Math.max(before, now)]
    for (let step = Math.max(from, to - resolution.steps) + 1; step <= to; step++)
      sums.values.set(ZERO_TOTALS, indexOf(resolution, step))
    for (const [i, amount] of amounts.entries()) sums.values[indexOf(resolution, now) + i] += amount
  }
  sums.atMs = nowMs
}

function read(sums: IntervalSums | undefined, resolution: typeof HOUR, step: number): Float32Array | QueueTotals {
  const age = Math.floor((sums?.atMs ?? 0) / resolution.stepMs) - step
  if (sums === undefined || age < 0 || age >= resolution.steps) return ZERO_TOTALS
  return sums.values.subarray(indexOf(resolution, step), indexOf(resolution, step) + WIDTH)
}
