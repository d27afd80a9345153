// The series of one broker, and the page that shows them. It is the `Meter` port of the core. To count is to add to a number; text is made
// when a page is asked for, a family at a time with a turn of the loop between, so that a page of thousands of series never holds the
// loop. A page is kept for a second, so that a second scraper shares the first one's. prom-client writes the text of both formats and keeps
// no values.

import { type Metric, Registry as TextWriter } from 'prom-client'
import type { Counter, Histogram, Meter, MetricLabels } from '../../core/ports/index.ts'
import { ALIASES, CATALOGUE, type Family, familyOf } from './catalogue.ts'

const KEPT_MS = 1_000

export interface Page {
  readonly contentType: string
  readonly text: string
}

type Format = 'text' | 'openmetrics'

/** One line of a page, or those of one histogram. */
interface Series {
  readonly labels: MetricLabels
  sample(name: string, into: Sample[]): void
}

/** As prom-client wants it. */
interface Sample {
  readonly metricName: string
  readonly labels: MetricLabels
  readonly value: number
}

export class MetricsRegistry implements Meter {
  readonly #families = new Map<string, Map<string, Series>>()
  /** Sources that say their series anew at each scrape: peers come and go. */
  readonly #changing = new Map<string, () => Iterable<readonly [MetricLabels, number]>>()
  readonly #pages = new Map<Format, { readonly atMs: number; readonly page: Promise<Page> }>()
  readonly #preparations: (() => Promise<void>)[] = []
  readonly #scrapeSeconds: Histogram
  /** On the page under way, so far. */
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

  /** A counter that something else counts: the total, read when scraped. */
  total(name: string, read: () => number, labels: MetricLabels = {}): void {
    this.#series(name, 'counter', labels, () => new ReadSeries(labels, read))
  }

  histogram(name: string, labels: MetricLabels = {}): Histogram {
    return this.#series(name, 'histogram', labels, (family) => new BucketedSeries(labels, family.buckets))
  }

  /** A gauge whose series are those that exist when it is scraped. */
  gauges(name: string, read: () => Iterable<readonly [MetricLabels, number]>): void {
    this.#familyOf(name, 'gauge')
    this.#changing.set(name, read)
  }

  /** The same of counters that something else counts. */
  totals(name: string, read: () => Iterable<readonly [MetricLabels, number]>): void {
    this.#familyOf(name, 'counter')
    this.#changing.set(name, read)
  }

  /** `prepare` brings values up to date that cost too much to be kept so. A page waits for it. */
  beforeEachPage(prepare: () => Promise<void>): void {
    this.#preparations.push(prepare)
  }

  /** The families that have a source here. */
  get names(): readonly string[] {
    const hasSource = (name: string): boolean => this.#families.has(name) || this.#changing.has(name)
    return Object.keys(CATALOGUE).filter((name) => hasSource(ALIASES.get(name) ?? name))
  }

  /** The samples that a family has at this moment. */
  valuesOf(name: keyof typeof CATALOGUE): readonly (readonly [MetricLabels, number])[] {
    return this.#samplesOf(name, name).map(({ labels, value }) => [labels, value])
  }

  /** The page in the format that an Accept header asks for. A new scrape of a kept page costs nothing. */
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
    // One after the other: each holds the loop for as long as it may.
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

  /** The series of these labels, made if it is not there. Names and labels that the catalogue does not have are mistakes of ours. */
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

/** A family as prom-client takes one: it asks for no more than this of a metric. */
function scraped(name: string, shown: string, type: string, values: readonly Sample[]): Metric {
  const { help } = familyOf(name)
  const described = { name: shown, help, type, values, aggregator: 'sum' }
  return { name: shown, get: () => described } as unknown as Metric
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/** A counter that is counted here. */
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

/** A gauge, or a total, that is read when a page is written. */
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

  /** What is not known at present has no sample. */
  sample(metricName: string, into: Sample[]): void {
    const value = this.#read()
    if (!Number.isNaN(value)) into.push({ metricName, labels: this.labels, value })
  }
}

/** A histogram with fixed bounds. */
class BucketedSeries implements Series, Histogram {
  readonly labels: MetricLabels
  readonly #bounds: readonly number[]
  /** By bucket, each without those below it; the last is above all bounds. */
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
