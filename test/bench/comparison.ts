// Compares the variants of one benchmark. All variants are warmed up and then measured in interleaved rounds, so that
// drift in the host's speed affects them equally. Each result is the median over the rounds.

import { type LoadOptions, type LoadRequest, LoadGenerator, median, percentile } from './load.ts'
import type { ReplyParser } from './reply-reader.ts'
import { cpuSeconds, MetricsSnapshot, type BenchServer } from './servers.ts'

export interface BenchVariant {
  name: string
  server: BenchServer
  /** Other brokers that take part in handling the requests. Their CPU time is added to the server's. */
  followers?: readonly BenchServer[]
  connections: number
  requests: readonly LoadRequest[]
  /** Creates the response parser. Defaults to HTTP. */
  reply?: () => ReplyParser
  /** If true, the broker's sync histogram is read before and after each slice. */
  synced?: boolean
  /**
   * Deletes the data that a slice has stored. Called periodically during the slice, to imitate retention, and once
   * after it.
   */
  tidy?: () => Promise<void>
}

export interface BenchMeasurement {
  requestsPerSecond: number
  /** Median latency in milliseconds. */
  p50: number
  p99: number
  /** Fraction of one core that the server used. A value well below 1 means that the server was not the bottleneck. */
  busy: number
  /** Server CPU time per request, in microseconds. It remains valid if the server had to share its core. */
  cpuMicros: number
  /** Mean duration of a sync, or NaN if it was not measured. */
  syncSeconds: number
  replyBytes: number
  /** The results of the `--beside` executable, whose slices alternate with these. */
  beside?: BenchMeasurement
}

/** The servers to measure and the duration of the measurement. */
export interface ComparisonSetup {
  readonly broker: BenchServer
  readonly beside: BenchServer | null
  readonly pace: BenchTiming
}

export interface BenchTiming {
  seconds: number
  warmSeconds: number
  rounds: number
}

/**
 * Interval between cleanups during a slice. A log that only grows always writes to untouched memory, which on a virtual
 * machine costs several times as much as the write itself. With retention, old pages are reused, and that is the steady
 * state to measure.
 */
const CLEANUP_INTERVAL_MS = 100

export const SYNC_METRIC = 'naru_log_sync_seconds'

/**
 * Measures `variants` and returns the results in the same order. Each variant that targets the broker is measured
 * directly before or after the same variant on the `--beside` executable.
 */
export async function compareVariants(
  { broker, beside, pace }: ComparisonSetup,
  asked: readonly BenchVariant[],
): Promise<BenchMeasurement[]> {
  const variants = asked.flatMap((variant) =>
    beside === null || variant.server !== broker ? [variant] : [variant, { ...variant, server: beside }],
  )
  const measured = await measureAll(variants, pace)
  const answers: BenchMeasurement[] = []
  for (const [i, one] of measured.entries()) {
    if (beside !== null && variants[i].server === beside) answers[answers.length - 1].beside = one
    else answers.push(one)
  }
  return answers
}

async function measureAll(variants: readonly BenchVariant[], pace: BenchTiming): Promise<BenchMeasurement[]> {
  const runs: LoadGenerator[] = []
  const slices: BenchMeasurement[][] = variants.map(() => [])
  try {
    for (const { server, connections, requests, reply, tidy } of variants) {
      const load: LoadOptions = { port: server.port, connections, requests, ...(reply === undefined ? {} : { reply }) }
      const run = await LoadGenerator.open(load)
      runs.push(run)
      await withPeriodicCleanup(tidy, () => run.measure(pace.warmSeconds))
    }
    for (let round = 0; round < pace.rounds; round++) {
      for (const [i, variant] of inRoundOrder(variants, round)) {
        slices[i].push(await measureSlice(variant, runs[i], pace.seconds))
      }
    }
  } finally {
    for (const run of runs) run.close()
  }
  return slices.map(medianMeasurement)
}

/**
 * Returns the items with their indexes, reversed in every other round. A slice is slowed by the work that its
 * predecessor leaves behind, such as page cache writeback, so a fixed order would favor some variants.
 */
export function inRoundOrder<Item>(items: readonly Item[], round: number): [number, Item][] {
  const entries = [...items.entries()]
  return round % 2 === 0 ? entries : entries.reverse()
}

async function measureSlice(variant: BenchVariant, run: LoadGenerator, seconds: number): Promise<BenchMeasurement> {
  const before = variant.synced === true ? await MetricsSnapshot.scrape(variant.server) : null
  const cpuBefore = variantCpuSeconds(variant)
  const sample = await withPeriodicCleanup(variant.tidy, () => run.measure(seconds))
  const cpu = variantCpuSeconds(variant) - cpuBefore
  const after = before === null ? null : await MetricsSnapshot.scrape(variant.server)
  return {
    requestsPerSecond: sample.requests / sample.seconds,
    p50: percentile(sample.latencies, 0.5),
    p99: percentile(sample.latencies, 0.99),
    busy: cpu / sample.seconds,
    cpuMicros: (cpu * 1e6) / sample.requests,
    syncSeconds:
      before === null || after === null ? Number.NaN : MetricsSnapshot.meanBetween(SYNC_METRIC, before, after),
    replyBytes: sample.bytesIn / sample.requests,
  }
}

function variantCpuSeconds({ server, followers = [] }: BenchVariant): number {
  return [server, ...followers].reduce((sum, { pid }) => sum + cpuSeconds(pid), 0)
}

async function withPeriodicCleanup<Result>(
  tidy: (() => Promise<void>) | undefined,
  run: () => Promise<Result>,
): Promise<Result> {
  if (tidy === undefined) return run()
  let underWay: Promise<void> | null = null
  const timer = setInterval(() => {
    underWay ??= tidy().finally(() => {
      underWay = null
    })
  }, CLEANUP_INTERVAL_MS)
  try {
    return await run()
  } finally {
    clearInterval(timer)
    await underWay
    await tidy()
  }
}

/**
 * Builds the result of a benchmark that counts deliveries instead of requests. Individual latencies are not available.
 */
export function toDeliveryMeasurement(deliveries: number, seconds: number, cpu: number): BenchMeasurement {
  return {
    requestsPerSecond: deliveries / seconds,
    p50: Number.NaN,
    p99: Number.NaN,
    busy: cpu / seconds,
    cpuMicros: (cpu * 1e6) / deliveries,
    syncSeconds: Number.NaN,
    replyBytes: 0,
  }
}

export function medianMeasurement(slices: readonly BenchMeasurement[]): BenchMeasurement {
  const of = (pick: (slice: BenchMeasurement) => number): number => median(slices.map(pick))
  return {
    requestsPerSecond: of((slice) => slice.requestsPerSecond),
    p50: of((slice) => slice.p50),
    p99: of((slice) => slice.p99),
    busy: of((slice) => slice.busy),
    cpuMicros: of((slice) => slice.cpuMicros),
    syncSeconds: of((slice) => slice.syncSeconds),
    replyBytes: of((slice) => slice.replyBytes),
  }
}
