// `naru bench`: measures a broker's throughput and latency as seen from this host. Each run creates and deletes a
// temporary topic unless `--topic` is given. Latency is measured from a request's scheduled send time to its response
// or, for `e2e` and `queue`, to the moment a consumer receives the record.

import type { Command } from 'commander'
import { InvalidArgumentError, Option } from 'commander'
import {
  CommandError,
  exitCodeForSignal,
  UsageError,
  print,
  printJson,
  ProgressDisplay,
  QUIET_OPTION,
} from '../output.ts'
import { parseDurationOption } from '../duration.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'
import { padWithRandomHex } from './filler.ts'
import {
  DeliveryTracker,
  createTopicReader,
  createQueueReceiver,
  type ReceiveValuesFunction,
} from './delivery-tracker.ts'
import { LatencyHistogram } from './latency-histogram.ts'
import {
  type BenchReport,
  readBenchReport,
  formatBenchReport,
  roundToHundredths,
  summarizeLatencies,
} from './report.ts'

type BenchKind = 'produce' | 'consume' | 'e2e' | 'queue'

interface BenchOptions extends ApiClientOptions {
  topic?: string
  clients: number
  size: number
  batch: number
  /** Target requests per second across all clients. Unlimited if omitted. */
  rate?: number
  /** Number of records after which the run stops. If omitted, only the duration limits the run. */
  records?: number
  /** Duration of the run in milliseconds. */
  duration: number
  acks: string
  /** Number of distinct record keys to cycle through. If omitted, records have no key. */
  keys?: number
  compress?: string
  compare?: string
  json?: boolean
}

type SendRequest = (dueMs: number) => Promise<{ records: number; bytes: number }>

const DEFAULT_DURATION_MS = 10_000
/**
 * Delay after a failed request. Without it, a broker that rejects every request would receive 100,000 requests per
 * second.
 */
const FAILURE_BACKOFF_MS = 100
const PRODUCER_BENCH_DESCRIPTIONS: Readonly<Record<Exclude<BenchKind, 'consume'>, string>> = {
  produce: 'measure the throughput and latency of produce requests',
  e2e: 'measure the latency from producer to consumer, and count lost and duplicate records',
  queue: 'measure the latency from producer to queue acknowledgement, and count lost and duplicate records',
}

export function addBenchCommand(program: Command): void {
  const bench = program.command('bench').description('measure the throughput and latency of a broker')
  const sub = (name: string, description: string): Command =>
    addConnectionOptions(bench.command(name).description(description))
      .option('--topic <topic>', 'existing topic to use (default: a temporary topic)')
      .option('--clients <number>', 'number of concurrent requests', parsePositiveInteger, 32)
      .addOption(
        new Option('--duration <duration>', 'duration of the run')
          .argParser(parseDurationOption)
          .default(DEFAULT_DURATION_MS, `${DEFAULT_DURATION_MS / 1_000}s`),
      )
      .option('--size <bytes>', 'size of each record value', parsePositiveInteger, 100)
      .option(
        '--keys <number>',
        'number of distinct record keys to cycle through (default: no keys)',
        parsePositiveInteger,
      )
      .addOption(
        new Option(
          '--compress <codec>',
          'compression codec of the temporary topic; the generated values compress to about half their size',
        )
          .choices(['gzip', 'zstd'])
          .conflicts('topic'),
      )
      .option('--http2', 'use HTTP/2 (requires an https:// URL)')
      .option('--compare <file>', 'compare the results with the saved --json output of an earlier run')
      .option('--json', 'print JSON')
      .option(...QUIET_OPTION)
  for (const kind of ['produce', 'e2e', 'queue'] as const) {
    sub(kind, PRODUCER_BENCH_DESCRIPTIONS[kind])
      .option('--batch <number>', 'records per request', parsePositiveInteger, 1)
      .option('--rate <number>', 'target requests per second (default: unlimited)', parsePositiveInteger)
      .option('--records <number>', 'stop after this many records, unless --duration ends first', parsePositiveInteger)
      .option('--acks <acks>', 'acknowledgements to wait for: all, 1 or 0', 'all')
      .action((options: BenchOptions) => run(kind, options))
  }
  sub(
    'consume',
    'measure fetch throughput by reading a topic repeatedly; without --topic, produces 100,000 records first',
  ).action((options: BenchOptions) => run('consume', { ...options, batch: 1_000, acks: 'all' }))
}

function parsePositiveInteger(text: string): number {
  if (!/^[1-9][0-9]{0,8}$/.test(text)) throw new InvalidArgumentError('Expected a positive integer.')
  return Number(text)
}

async function run(kind: BenchKind, options: BenchOptions): Promise<void> {
  if (kind === 'consume' && options.topic !== undefined && options.keys !== undefined) {
    throw new UsageError(
      '--keys cannot be used with --topic, because bench consume does not produce to an existing topic',
    )
  }
  const before = options.compare === undefined ? null : await readBenchReport(options.compare, kind)
  // Print only after the temporary topic is deleted, because writing to a closed pipe ends the process.
  const report = await new BenchRun(kind, options).measure()
  if (options.json === true) await printJson(report)
  else await print(formatBenchReport(report, before))
  const failures = Object.entries(report.failures).map(([why, count]) => `${count} × ${why}`)
  if (failures.length > 0) throw new CommandError(`some requests failed: ${failures.join('; ')}`)
  if ((report.lost ?? 0) > 0) throw new CommandError(`${report.lost} records were acknowledged but never received`)
}

class BenchRun {
  readonly #kind: BenchKind
  readonly #options: BenchOptions
  readonly #remote: ApiClient
  /** Name of the benchmark's queue and, if `--topic` is omitted, of its temporary topic. */
  readonly #name = `bench-${Math.random().toString(36).slice(2, 10)}`
  readonly #path: string
  readonly #latencies = new LatencyHistogram()
  readonly #failures: Record<string, number> = {}
  readonly #stopped = Promise.withResolvers<void>()
  #isStopped = false
  #records = 0
  #bytes = 0

  constructor(kind: BenchKind, options: BenchOptions) {
    this.#kind = kind
    this.#options = options
    this.#remote = new ApiClient(options)
    this.#path = `/v1/topics/${encodeURIComponent(options.topic ?? this.#name)}`
  }

  /** Runs the benchmark. SIGINT or SIGTERM stops it early, and the report then covers the requests completed so far. */
  async measure(): Promise<BenchReport> {
    const remote = this.#remote
    const isOwn = this.#options.topic === undefined
    const queuePath = `${this.#path}/queues/${this.#name}`
    const stop = (signal: NodeJS.Signals): void => {
      process.exitCode = exitCodeForSignal(signal)
      this.#isStopped = true
      this.#stopped.resolve()
    }
    process.once('SIGINT', stop)
    process.once('SIGTERM', stop)
    if (isOwn) await this.#createTemporaryTopic()
    try {
      if (this.#kind === 'produce')
        return await this.#measureRequests(createProduceSender(remote, this.#path, this.#options))
      if (this.#kind === 'e2e') return await this.#measureDeliveries(await createTopicReader(remote, this.#path), 1)
      if (this.#kind === 'queue') {
        await remote.call('PUT', queuePath, { from: 'latest', deadLetter: null })
        return await this.#measureDeliveries(createQueueReceiver(remote, queuePath), this.#options.clients)
      }
      if (isOwn) await prefillTopic(remote, this.#path, this.#options)
      return await this.#measureRequests(createFetchSender(remote, this.#path))
    } finally {
      if (this.#kind === 'queue') await remote.call('DELETE', queuePath).catch(() => {})
      if (isOwn) await remote.call('DELETE', this.#path).catch(() => {})
      process.off('SIGINT', stop)
      process.off('SIGTERM', stop)
    }
  }

  async #createTemporaryTopic(): Promise<void> {
    const { compress: compression } = this.#options
    await this.#remote.call('PUT', this.#path, { config: { compression, protected: 'off' } })
  }

  async #measureRequests(send: SendRequest): Promise<BenchReport> {
    const report = this.#startTimers()
    await this.#generateLoad(send)
    return report(this.#records, this.#bytes, this.#latencies)
  }

  async #measureDeliveries(take: ReceiveValuesFunction, takers: number): Promise<BenchReport> {
    const { batch, size, acks } = this.#options
    const journeys = new DeliveryTracker()
    const nextKey = createKeyGenerator(this.#options)
    let isOver = false
    const taking = async (): Promise<void> => {
      while (!isOver) for (const value of (await this.#tryRequest(take)) ?? []) journeys.recordArrival(value)
    }
    const report = this.#startTimers()
    const all = Promise.all(Array.from({ length: takers }, taking))
    await this.#generateLoad(async (dueMs) => {
      const { values, acknowledge } = journeys.createValues(batch, size, dueMs)
      await this.#remote.call('POST', `${this.#path}/records?acks=${acks}`, {
        records: values.map((value) => ({ key: nextKey?.(), value })),
      })
      acknowledge()
      return { records: batch, bytes: 0 }
    })
    await journeys.waitForDeliveries(() => this.#isStopped)
    isOver = true
    const result = report(journeys.latencies.count, journeys.bytes, journeys.latencies)
    await all
    // Records that are still in flight when a signal stops the run do not count as lost.
    return { ...result, lost: this.#isStopped ? 0 : journeys.missing, doubled: journeys.doubled }
  }

  /** Starts measuring wall-clock and CPU time. Returns a function that builds the report from the elapsed times. */
  #startTimers(): (records: number, bytes: number, latencies: LatencyHistogram) => BenchReport {
    const cpuBefore = process.cpuUsage()
    const beganMs = performance.now()
    return (records, bytes, latencies) => {
      const { clients, size, batch } = this.#options
      const seconds = (performance.now() - beganMs) / 1_000
      const { user, system } = process.cpuUsage(cpuBefore)
      return {
        kind: this.#kind,
        clients,
        size,
        batch,
        seconds: roundToHundredths(seconds),
        requests: this.#latencies.count,
        records,
        recordsPerS: Math.round(records / seconds),
        bytesPerS: Math.round(bytes / seconds),
        latencyMs: summarizeLatencies(latencies),
        failures: this.#failures,
        clientCpu: roundToHundredths((user + system) / 1e6 / seconds),
      }
    }
  }

  /** Sends requests from all clients until the duration expires or the requested number of records has been sent. */
  async #generateLoad(send: SendRequest): Promise<void> {
    const { clients, duration, rate, batch, records = Infinity } = this.#options
    const beganMs = performance.now()
    const progress = new ProgressDisplay()
    let requestsLeft = Math.ceil(records / batch)
    const one = async (client: number): Promise<void> => {
      const everyMs = rate === undefined ? 0 : (clients * 1_000) / rate
      for (let dueMs = beganMs + (everyMs * client) / clients; requestsLeft > 0; dueMs += everyMs) {
        // Latency is measured from the scheduled send time, so it includes delays caused by earlier slow requests.
        if (everyMs === 0) dueMs = performance.now()
        else if (dueMs - beganMs >= duration) return
        else if (dueMs > performance.now()) {
          await Promise.race([Bun.sleep(dueMs - performance.now()), this.#stopped.promise])
        }
        if (this.#isStopped || performance.now() - beganMs >= duration || requestsLeft-- <= 0) return
        const sent = await this.#tryRequest(() => send(dueMs))
        if (sent === null) continue
        this.#latencies.add(performance.now() - dueMs)
        this.#records += sent.records
        this.#bytes += sent.bytes
        const seconds = (performance.now() - beganMs) / 1_000
        progress.show(() => `${Math.round(this.#records / seconds)} records/s, ${seconds.toFixed(0)} s`)
      }
    }
    await Promise.all(Array.from({ length: clients }, (_, client) => one(client)))
    progress.end()
  }

  /** Runs a request. If it fails, counts the failure, backs off and returns null. */
  async #tryRequest<Result>(request: () => Promise<Result>): Promise<Result | null> {
    try {
      return await request()
    } catch (error) {
      const why = error instanceof Error && 'code' in error ? String(error.code) : String(error)
      this.#failures[why] = (this.#failures[why] ?? 0) + 1
      await Bun.sleep(FAILURE_BACKOFF_MS)
      return null
    }
  }
}

/** Returns a generator that cycles through the record keys, or null if records have no keys. */
function createKeyGenerator({ keys }: BenchOptions): (() => string) | null {
  let count = 0
  return keys === undefined ? null : () => `key-${count++ % keys}`
}

/**
 * Returns a function that sends one produce request. If records have no keys, the body is serialized once and reused.
 */
function createProduceSender(remote: ApiClient, path: string, options: BenchOptions): SendRequest {
  const { size, batch, acks } = options
  const values = Array.from({ length: batch }, () => padWithRandomHex('', size))
  const nextKey = createKeyGenerator(options)
  const bodyOf = (): string => JSON.stringify({ records: values.map((value) => ({ key: nextKey?.(), value })) })
  const same = nextKey === null ? bodyOf() : null
  const headers = { 'content-type': 'application/json' }
  return async () => {
    const init = { method: 'POST', body: same ?? bodyOf(), headers }
    await (await remote.send(`${path}/records?acks=${acks}`, init)).arrayBuffer()
    return { records: batch, bytes: batch * (values[0].length + 2) }
  }
}

/** Returns a function that sends one fetch request for the maximum response size. All clients share one cursor. */
function createFetchSender(remote: ApiClient, path: string): SendRequest {
  let cursor = ''
  return async () => {
    const from = cursor === '' ? '' : `&cursor=${cursor}`
    const response = await remote.send(`${path}/records?limit=10000&maxBytes=8MiB${from}`, {
      method: 'GET',
      headers: { accept: 'application/x-ndjson' },
    })
    const bytes = new Uint8Array(await response.arrayBuffer())
    cursor = response.headers.get('naru-caught-up') === 'true' ? '' : (response.headers.get('naru-cursor') ?? '')
    let records = 0
    for (let at = bytes.indexOf(0x0a); at >= 0; at = bytes.indexOf(0x0a, at + 1)) records++
    return { records, bytes: bytes.length }
  }
}

async function prefillTopic(remote: ApiClient, path: string, options: BenchOptions): Promise<void> {
  const send = createProduceSender(remote, path, options)
  for (let i = 0; i < 100; i++) await send(0)
}
