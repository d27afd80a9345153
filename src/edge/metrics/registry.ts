// Stores a broker's metric series, implements the core's `Meter` port, and renders the /metrics response.
//
// Recording a value only updates a number. A scrape renders one metric family at a time and yields between families, so
// that thousands of series do not block the event loop. The response is cached for one second and shared between
// scrapers. prom-client only formats the Prometheus and OpenMetrics text; it stores no values.

import { type Metric, Registry as TextWriter } from 'prom-client'
import type { Counter, Histogram, Meter, MetricLabels } from '../../core/ports/index.ts'
import { ALIASES, CATALOGUE, type Family, familyOf } from './catalogue.ts'

const KEPT_MS = 1_000

export interface Page {
  readonly contentType: string
  readonly text: string
}

type Format = 'text' | 'openmetrics'

/** One labelled series. It produces one sample, or several for a histogram. */
interface Series {
  readonly labels: MetricLabels
  sample(name: string, into: Sample[]): void
}

/** A sample in the form that prom-client expects. */
interface Sample {
  readonly metricName: string
  readonly labels: MetricLabels
  readonly value: number
}

export class MetricsRegistry implements Meter {
  readonly #families = new Map<string, Map<string, Series>>()
  /** Sources of metrics whose label sets can change between scrapes, for example when peers join or leave. */
  readonly #changing = new Map<string, () => Iterable<readonly [MetricLabels, number]>>()
  readonly #pages = new Map<Format, { readonly atMs: number; readonly page: Promise<Page> }>()
  readonly #preparations: (() => Promise<void>)[] = []
  readonly #scrapeSeconds: Histogram
  /** Number of series rendered so far in the current scrape. */
  #seriesCount = 0

  constructor() {
    this.#scrapeSeconds = this.histogram('naru_metrics_scrape_seconds')
    this.gauge('naru_metrics_series', () => this.#seriesCount + 1)
  }

  counter(name: string, labels: MetricLabels = {}): Counter {
    return this.#series(name, 'counter', labels, () => new CountedSeries(labels))
  }

  gauge(name: string, read: () => number, labels: MetricLabels = {}): void {
    this.#series(name, 'gauge', labels, () => new ReadSeries(labels, read))
  }

  /** Registers a counter whose total is maintained elsewhere. `read` is called during each scrape. */
  total(name: string, read: () => number, labels: MetricLabels = {}): void {
    this.#series(name, 'counter', labels, () => new ReadSeries(labels, read))
  }

  histogram(name: string, labels: MetricLabels = {}): Histogram {
    return this.#series(name, 'histogram', labels, (family) => new BucketedSeries(labels, family.buckets))
  }

  /** Registers a gauge with a changing set of series. `read` returns the current series during each scrape. */
  gauges(name: string, read: () => Iterable<readonly [MetricLabels, number]>): void {
    this.#familyOf(name, 'gauge')
    this.#changing.set(name, read)
  }

  /** Registers a counter with a changing set of series whose totals are maintained elsewhere. */
  totals(name: string, read: () => Iterable<readonly [MetricLabels, number]>): void {
    this.#familyOf(name, 'counter')
    this.#changing.set(name, read)
  }

  /**
   * Registers a hook that refreshes values which are too expensive to maintain continuously. Each scrape waits for the
   * hook.
   */
  beforeEachPage(prepare: () => Promise<void>): void {
    this.#preparations.push(prepare)
  }

  /** Names of the metrics that have a registered source, in catalogue order. */
  get names(): readonly string[] {
    const hasSource = (name: string): boolean => this.#families.has(name) || this.#changing.has(name)
    return Object.keys(CATALOGUE).filter((name) => hasSource(ALIASES.get(name) ?? name))
  }

  /** Returns the current samples of a metric. */
  valuesOf(name: keyof typeof CATALOGUE): readonly (readonly [MetricLabels, number])[] {
    return this.#samplesOf(name, name).map(({ labels, value }) => [labels, value])
  }

  /**
   * Returns the /metrics response in the format that the Accept header selects. Reuses the cached response if it is
   * recent.
   */
  page(accept: string | undefined): Promise<Page> {
    const format: Format = accept?.includes('application/openmetrics-text') === true ? 'openmetrics' : 'text'
    const kept = this.#pages.get(format)
    const nowMs = performance.now()
    if (kept !== undefined && nowMs - kept.atMs < KEPT_MS) return kept.page
    const page = this.#write(format)
    this.#pages.set(format, { atMs: nowMs, page })
    return page
  }

  async #write(format: Format): Promise<Page> {
    const startedMs = performance.now()
    const isOpen = format === 'openmetrics'
    const contentType = isOpen ? TextWriter.OPENMETRICS_CONTENT_TYPE : TextWriter.PROMETHEUS_CONTENT_TYPE
    // Run the hooks one at a time, because each may use a full time slice of the event loop.
    for (const prepare of this.#preparations) {
      await prepare()
      await nextTurn()
    }
    const writer = new TextWriter()
    writer.setContentType(contentType as typeof TextWriter.PROMETHEUS_CONTENT_TYPE)
    const texts: string[] = []
    let seriesCount = 0
    for (const name of this.names) {
      // OpenMetrics names a counter without its suffix, which prom-client then adds to its samples.
      const type = isOpen ? openMetricsType(name) : familyOf(name).type
      const shown = isOpen && type === 'counter' ? name.replace(/_total$/, '') : name
      this.#seriesCount = seriesCount
      const values = this.#samplesOf(ALIASES.get(name) ?? name, shown)
      seriesCount += values.length
      writer.registerMetric(scraped(name, shown, type, values))
      texts.push(await writer.getSingleMetricAsString(shown))
      await nextTurn()
    }
    if (isOpen) texts.push('# EOF')
    this.#scrapeSeconds.observe((performance.now() - startedMs) / 1000)
    return { contentType, text: `${texts.join('\n')}\n` }
  }

  #samplesOf(name: string, shown: string): Sample[] {
    const samples: Sample[] = []
    for (const series of this.#families.get(name)?.values() ?? []) series.sample(shown, samples)
    for (const [labels, value] of this.#changing.get(name)?.() ?? []) samples.push({ metricName: shown, labels, value })
    return samples
  }

  /**
   * Returns the series with these labels, and creates it if it does not exist. Throws if the name, type or labels do
   * not match the catalogue, which indicates a bug.
   */
  #series<Made extends Series>(
    name: string,
    type: Family['type'],
    labels: MetricLabels,
    make: (f: Family) => Made,
  ): Made {
    const family = this.#familyOf(name, type)
    const given = Object.keys(labels)
    if (given.length !== family.labels.length || !family.labels.every((label) => label in labels)) {
      throw new Error(`${name} has the labels ${family.labels.join(', ') || 'none'}, not ${given.join(', ') || 'none'}`)
    }
    const series = this.#families.get(name) ?? new Map<string, Series>()
    this.#families.set(name, series)
    const key = family.labels.map((label) => labels[label]).join('\n')
    const known = series.get(key)
    if (known !== undefined) return known as Made
    const made = make(family)
    series.set(key, made)
    return made
  }

  #familyOf(name: string, type: Family['type']): Family {
    const family = familyOf(name)
    if (family.type !== type) throw new Error(`${name} is a ${family.type}`)
    return family
  }
}

/** Adapts a metric family to the small part of the `Metric` interface that prom-client needs for formatting. */
function scraped(name: string, shown: string, type: string, values: readonly Sample[]): Metric {
  const { help } = familyOf(name)
  const described = { name: shown, help, type, values, aggregator: 'sum' }
  return { name: shown, get: () => described } as unknown as Metric
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/** A counter series that stores its own total. */
class CountedSeries implements Series, Counter {
  readonly labels: MetricLabels
  #total = 0

  constructor(labels: MetricLabels) {
    this.labels = labels
  }

  add(count: number): void {
    this.#total += count
  }

  sample(metricName: string, into: Sample[]): void {
    into.push({ metricName, labels: this.labels, value: this.#total })
  }
}

/** A gauge or counter series whose value is read from a callback during each scrape. */
class ReadSeries implements Series, Counter {
  readonly labels: MetricLabels
  readonly #read: () => number

  constructor(labels: MetricLabels, read: () => number) {
    this.labels = labels
    this.#read = read
  }

  add(): void {
    throw new Error('something else counts this')
  }

  /** Appends no sample if the callback returns NaN, which means that the value is unknown. */
  sample(metricName: string, into: Sample[]): void {
    const value = this.#read()
    if (!Number.isNaN(value)) into.push({ metricName, labels: this.labels, value })
  }
}

/** A histogram series with fixed bucket bounds. */
class BucketedSeries implements Series, Histogram {
  readonly labels: MetricLabels
  readonly #bounds: readonly number[]
  /** Non-cumulative count per bucket. The last element counts values above the highest bound. */
  readonly #counts: Float64Array
  #sum = 0

  constructor(labels: MetricLabels, bounds: readonly number[]) {
    this.labels = labels
    this.#bounds = bounds
    this.#counts = new Float64Array(bounds.length + 1)
  }

  observe(value: number): void {
    const bounds = this.#bounds
    let bucket = 0
    while (bucket < bounds.length && value > bounds[bucket]) bucket++
    this.#counts[bucket]++
    this.#sum += value
  }

  sample(name: string, into: Sample[]): void {
    let count = 0
    for (const [i, bound] of [...this.#bounds, '+Inf'].entries()) {
      count += this.#counts[i]
      into.push({ metricName: `${name}_bucket`, labels: { ...this.labels, le: String(bound) }, value: count })
    }
    into.push({ metricName: `${name}_sum`, labels: this.labels, value: this.#sum })
    into.push({ metricName: `${name}_count`, labels: this.labels, value: count })
  }
}

/**
 * In OpenMetrics, the counter `x_total` reserves the name `x`. If `x` is also an alias, both are written as `unknown`,
 * which is the only valid way to keep both series.
 */
function openMetricsType(name: string): string {
  const { type } = familyOf(name)
  return type === 'counter' && ALIASES.has(name.replace(/_total$/, '')) ? 'unknown' : type
}
