// Records the count, latency and status of HTTP requests. edge/http calls it for every request. A series is created on
// its first request. Routes, status classes and error codes are fixed sets, so clients cannot create an unbounded
// number of series.

import type { Counter, Histogram, Meter } from '../../core/foundation/ports/index.ts'
import type { EventLoopMonitor } from './event-loop-monitor.ts'

/** The metrics for one route and status class. */
interface RouteSeries {
  readonly requests: Counter
  readonly seconds: Histogram
}

export class HttpRequestMetrics {
  readonly #meter: Meter
  readonly #loop: EventLoopMonitor
  /** Indexed by route and then by status class, so that a lookup does not have to build a string key. */
  readonly #series = new Map<string, RouteSeries[]>()
  readonly #refusals = new Map<string, Counter>()
  readonly #bodyBytes: Counter
  #inFlight = 0

  constructor(meter: Meter, loop: EventLoopMonitor) {
    this.#meter = meter
    this.#loop = loop
    this.#bodyBytes = meter.counter('naru_http_request_bytes_total')
    meter.gauge('naru_http_in_flight', () => this.#inFlight)
  }

  recordStart(route: string, nowMs: number): void {
    this.#inFlight++
    this.#loop.beginTask(route, nowMs)
  }

  /**
   * Records a completed request. If `seconds` is NaN, as for a long poll, the request is counted but its latency is not
   * recorded.
   */
  recordCompletion(route: string, status: number, seconds: number, bodyBytes: number): void {
    this.#inFlight--
    const statusClass = Math.trunc(status / 100)
    const series = this.#series.get(route)?.[statusClass] ?? this.#createSeries(route, statusClass)
    series.requests.add(1)
    if (seconds >= 0) series.seconds.observe(seconds)
    if (bodyBytes > 0) this.#bodyBytes.add(bodyBytes)
  }

  /** Counts an error response by its code. Call it in addition to `recordCompletion`. */
  recordError(code: string): void {
    let counter = this.#refusals.get(code)
    if (counter === undefined) {
      counter = this.#meter.counter('naru_http_refusals_total', { code })
      this.#refusals.set(code, counter)
    }
    counter.add(1)
  }

  #createSeries(route: string, statusClass: number): RouteSeries {
    const routeSeries = this.#series.get(route) ?? []
    this.#series.set(route, routeSeries)
    const labels = { route, status: `${statusClass}xx` }
    return (routeSeries[statusClass] = {
      requests: this.#meter.counter('naru_http_requests_total', labels),
      seconds: this.#meter.histogram('naru_http_request_seconds', labels),
    })
  }
}
