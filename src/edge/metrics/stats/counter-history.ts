// Records the rates of change of running totals for many resources, such as topics. A resource has time
// series only while its totals change. For a quiet resource, the last totals and their time are enough to report zeros.

import { type TimeSeriesRange, TimeSeriesRing } from './time-series-ring.ts'

interface Resource {
  readonly totals: number[]
  /** The time of the last sample in which a total had changed, or of the first sample. */
  changedAtMs: number
  sampledAtMs: number
  ring: TimeSeriesRing | null
}

export interface CounterHistoryOptions {
  /** The name of the rate of each total. */
  readonly names: readonly string[]
  readonly stepMs: number
  readonly steps: number
  /** Maximum number of resources with time series. Further active resources get one when a client requests it. */
  readonly activeMax: number
}

/** Reports the totals of one resource. `isNew` means that they were zero at the previous sample. */
type ObserveTotals = (key: string, totals: readonly number[], isNew: boolean) => void

export class CounterHistory {
  readonly #options: CounterHistoryOptions
  readonly #resources = new Map<string, Resource>()
  /** The resources that have time series, least recently requested first. */
  readonly #active = new Set<Resource>()
  #sampledAtMs = Number.NaN

  constructor(options: CounterHistoryOptions) {
    this.#options = options
  }

  /** The time of the last sample, or NaN before the first. */
  get sampledAtMs(): number {
    return this.#sampledAtMs
  }

  /** Takes a sample, unless the current interval has one. Resources that `collect` does not report are forgotten. */
  sample(nowMs: number, collect: (observe: ObserveTotals) => void): void {
    const { stepMs } = this.#options
    if (Math.floor(nowMs / stepMs) === Math.floor(this.#sampledAtMs / stepMs)) return
    let count = 0
    collect((key, totals, isNew) => {
      count++
      this.#observe(key, totals, isNew, nowMs)
    })
    this.#sampledAtMs = nowMs
    if (count === this.#resources.size) return
    for (const [key, resource] of this.#resources) {
      if (resource.sampledAtMs === nowMs) continue
      this.#resources.delete(key)
      this.#active.delete(resource)
    }
  }

  /** Returns the rates per second since `sinceMs`. An unknown resource has no samples. */
  since(key: string, sinceMs: number): TimeSeriesRange {
    const { names, stepMs, activeMax } = this.#options
    const resource = this.#resources.get(key)
    if (resource === undefined) return new TimeSeriesRing(names, stepMs, 1).since(sinceMs)
    if (!this.#active.delete(resource) && this.#active.size >= activeMax) {
      this.#deactivate(this.#active.values().next().value!)
    }
    return this.#activate(resource).since(sinceMs)
  }

  #observe(key: string, totals: readonly number[], isNew: boolean, nowMs: number): void {
    const { stepMs, steps, activeMax } = this.#options
    let resource = this.#resources.get(key)
    if (resource === undefined) {
      const startsAtZero = isNew && !Number.isNaN(this.#sampledAtMs)
      const atMs = startsAtZero ? this.#sampledAtMs : nowMs
      const first = totals.map((total) => (startsAtZero ? 0 : total))
      resource = { totals: first, changedAtMs: atMs, sampledAtMs: atMs, ring: null }
      this.#resources.set(key, resource)
    }
    const before = resource.totals
    const hasChanged = totals.some((total, i) => total !== before[i])
    if (hasChanged && this.#active.size < activeMax) this.#activate(resource)
    const seconds = (nowMs - resource.sampledAtMs) / 1_000
    // A total decreases if the resource was deleted and created again.
    resource.ring?.put(
      nowMs,
      totals.map((total, i) => (total < before[i] ? Number.NaN : (total - before[i]) / seconds)),
    )
    resource.sampledAtMs = nowMs
    if (hasChanged) {
      before.splice(0, before.length, ...totals)
      resource.changedAtMs = nowMs
    } else if (resource.ring !== null && nowMs - resource.changedAtMs > stepMs * steps) this.#deactivate(resource)
  }

  /** Returns the time series of a resource. New series are filled with zeros for the time in which it was quiet. */
  #activate(resource: Resource): TimeSeriesRing {
    this.#active.add(resource)
    if (resource.ring !== null) return resource.ring
    const { names, stepMs, steps } = this.#options
    const ring = new TimeSeriesRing(names, stepMs, steps)
    const zeros = names.map(() => 0)
    const last = Math.floor(resource.sampledAtMs / stepMs)
    const first = Math.max(Math.floor(resource.changedAtMs / stepMs) + 1, last - steps + 1)
    for (let step = first; step <= last; step++) ring.put(step * stepMs, zeros)
    return (resource.ring = ring)
  }

  #deactivate(resource: Resource): void {
    resource.ring = null
    this.#active.delete(resource)
  }
}
