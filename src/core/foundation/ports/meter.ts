// The interface through which the core records metrics.
//
// Metric names, labels, buckets and help texts are defined in edge/metrics/catalogue.ts; the core refers to a metric
// family by name. Requesting the same name and labels twice yields the same series.

/** A value for each label of a metric family, in any order. */
export type MetricLabels = Readonly<Record<string, string>>

export interface Meter {
  counter(name: string, labels?: MetricLabels): Counter
  /** Registers a gauge. `read` is called on each scrape. */
  gauge(name: string, read: () => number, labels?: MetricLabels): void
  histogram(name: string, labels?: MetricLabels): Histogram
}

export interface Counter {
  add(count: number): void
}

export interface Histogram {
  observe(value: number): void
}
