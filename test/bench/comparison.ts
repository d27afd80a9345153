// Compares the variants of one benchmark. All variants are warmed up and then measured in interleaved rounds, so that
// drift in the host's speed affects them equally. Each result is the median over the rounds.

import { type Load, LoadRun, median, percentile } from './load.ts'
import type { Reply } from './reply-reader.ts'
import { cpuSeconds, Metrics, type Server } from './servers.ts'

export interface Variant {
  name: string
  server: Server
  /** Other brokers that take part in handling the requests. Their CPU time is added to the server's. */
  followers?: readonly Server[]
  connections: number
  requests: readonly Uint8Array[]
  /** Creates the response parser. Defaults to HTTP. */
  reply?: () => Reply
  /** If true, the broker's sync histogram is read before and after each slice. */
  synced?: boolean
  /**
   * Deletes the data that a slice has stored. Called periodically during the slice, to imitate retention, and once
   * after it.
   */
  tidy?: () => Promise<void>
}

export interface Measured {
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
  requestBytes: number
  replyBytes: number
  /** The results of the `--beside` executable, whose slices alternate with these. */
  beside?: Measured
}

/** The servers to measure and the duration of the measurement. */
export interface Compared {
  readonly broker: Server
  readonly beside: Server | null
  readonly pace: Pace
}

export interface Pace {
  seconds: number
  warmSeconds: number
  rounds: number
}

/**
 * Interval between cleanups during a slice. A log that only grows always writes to untouched memory, which on a virtual
 * machine costs several times as much as the write itself. With retention, old pages are reused, and that is the steady
 * state to measure.
 */
const TIDY_EVERY_MS = 100

export const SYNC_METRIC = 'naru_log_sync_seconds'

/**
 * Measures `variants` and returns the results in the same order. Each variant that targets the broker is followed
 * immediately by the same variant on the `--beside` executable.
 */
export async function compare({ broker, beside, pace }: Compared, asked: readonly Variant[]): Promise<Measured[]> {
  const variants = asked.flatMap((variant) =>
    beside === null || variant.server !== broker ? [variant] : [variant, { ...variant, server: beside }],
  )
  const measured = await measureAll(variants, pace)
  const answers: Measured[] = []
  for (const [i, one] of measured.entries()) {
    if (beside !== null && variants[i].server === beside) answers[answers.length - 1].beside = one
    else answers.push(one)
  }
  return answers
}

async function measureAll(variants: readonly Variant[], pace: Pace): Promise<Measured[]> {
  const runs: LoadRun[] = []
  const slices: Measured[][] = variants.map(() => [])
  try {
    for (const { server, connections, requests, reply, tidy } of variants) {
      const load: Load = { port: server.port, connections, requests, ...(reply === undefined ? {} : { reply }) }
      const run = await LoadRun.open(load)
      runs.push(run)
      await whileTidying(tidy, () => run.measure(pace.warmSeconds))
    }
    for (let round = 0; round < pace.rounds; round++) {
      for (const [i, variant] of variants.entries()) {
        slices[i].push(await measureSlice(variant, runs[i], pace.seconds))
      }
    }
  } finally {
    for (const run of runs) run.close()
  }
  return slices.map(medianOf)
}

async function measureSlice(variant: Variant, run: LoadRun, seconds: number): Promise<Measured> {
  const before = variant.synced === true ? await Metrics.scrape(variant.server) : null
  const cpuBefore = cpuOf(variant)
  const sample = await whileTidying(variant.tidy, () => run.measure(seconds))
  const cpu = cpuOf(variant) - cpuBefore
  const after = before === null ? null : await Metrics.scrape(variant.server)
  return {
    requestsPerSecond: sample.requests / sample.seconds,
    p50: percentile(sample.latencies, 0.5),
    p99: percentile(sample.latencies, 0.99),
    busy: cpu / sample.seconds,
    cpuMicros: (cpu * 1e6) / sample.requests,
    syncSeconds: before === null || after === null ? Number.NaN : Metrics.meanBetween(SYNC_METRIC, before, after),
    requestBytes: variant.requests[0].length,
    replyBytes: sample.bytesIn / sample.requests,
  }
}

function cpuOf({ server, followers = [] }: Variant): number {
  return [server, ...followers].reduce((sum, { pid }) => sum + cpuSeconds(pid), 0)
}

async function whileTidying<Result>(
  tidy: (() => Promise<void>) | undefined,
  run: () => Promise<Result>,
): Promise<Result> {
  if (tidy === undefined) return run()
  let underWay: Promise<void> | null = null
  const timer = setInterval(() => {
    underWay ??= tidy().finally(() => {
      underWay = null
    })
  }, TIDY_EVERY_MS)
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
export function deliveriesOf(deliveries: number, seconds: number, cpu: number): Measured {
  return {
    requestsPerSecond: deliveries / seconds,
    p50: Number.NaN,
    p99: Number.NaN,
    busy: cpu / seconds,
    cpuMicros: (cpu * 1e6) / deliveries,
    syncSeconds: Number.NaN,
    requestBytes: 0,
    replyBytes: 0,
  }
}

export function medianOf(slices: readonly Measured[]): Measured {
  const of = (pick: (slice: Measured) => number): number => median(slices.map(pick))
  return {
    requestsPerSecond: of((slice) => slice.requestsPerSecond),
    p50: of((slice) => slice.p50),
    p99: of((slice) => slice.p99),
    busy: of((slice) => slice.busy),
    cpuMicros: of((slice) => slice.cpuMicros),
    syncSeconds: of((slice) => slice.syncSeconds),
    requestBytes: of((slice) => slice.requestBytes),
    replyBytes: of((slice) => slice.replyBytes),
  }
}
