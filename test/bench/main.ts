// Entry point of `scripts/bench`. Compares each broker operation with a baseline server that does only the unavoidable
// work.
//
// The compiled binary and the baseline server share core 0, and the load generator uses core 1. Variants are
// interleaved in rounds and reported as medians, so ratios stay stable while absolute rates drift. Any error fails the
// run.

import { cpus, freemem } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { binaryPath, type BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { benchAuthentication } from './access-paths.ts'
import { benchArchiveThroughput, benchTailLatencyDuringArchiveReads } from './archive-tail.ts'
import type { BenchContext, BenchResultRow } from './bench-world.ts'
import { benchClientProducer } from './client-paths.ts'
import { CLUSTER_BENCHMARKS } from './cluster-paths.ts'
import { ClusterBenchContext } from './cluster-world.ts'
import type { BenchTiming } from './comparison.ts'
import { benchStalledClients } from './crowd.ts'
import { touchMemory } from './disk-floor.ts'
import { benchJsonFetch, benchBatchFetch } from './fetch-paths.ts'
import { benchGroupRestart, benchConsumerGroups, benchIdleGroups } from './group-paths.ts'
import { benchKeyIndex, benchKeyIndexRestart } from './scenarios/key-index.ts'
import { benchLoadGeneratorLimit } from './load-ceiling.ts'
import { benchOpenConsole, benchMetricsScrape } from './monitoring.ts'
import {
  benchBatchProduce,
  benchJsonProduce,
  benchManyPartitions,
  benchRecordKeys,
  benchSingleRecordProduce,
} from './produce-paths.ts'
import { benchValueFormat } from './value-format.ts'
import { benchIdleSubscribers } from './push-idle.ts'
import { benchPush } from './push-paths.ts'
import { benchFailingJobs, benchIdleQueues, benchQueues } from './queue-paths.ts'
import { benchQueuePush } from './queue-push.ts'
import {
  benchPartitionMemory,
  benchLongPolls,
  benchCrashRecovery,
  benchStartupWithManySegments,
  benchStreamingUpload,
} from './reported.ts'
import { benchManyScheduledRecords, benchDelayedProduce } from './schedule-paths.ts'
import { benchWebSocketProduce } from './socket-produce.ts'
import { benchSqs } from './scenarios/sqs.ts'
import { type BaselineServer, MetricsSnapshot, startBroker, startBaselineServer } from './servers.ts'
import { benchManyPartitionsRestart, benchStartup, type StartupBenchOptions } from './startup.ts'
import { printRows } from './table.ts'
import { benchTransactions } from './transaction-paths.ts'

const BASELINE_BENCHMARKS: Record<string, (world: BenchContext) => Promise<BenchResultRow[]>> = {
  ceiling: benchLoadGeneratorLimit,
  single: benchSingleRecordProduce,
  batches: benchBatchProduce,
  values: benchValueFormat,
  'json-produce': benchJsonProduce,
  'record-keys': benchRecordKeys,
  'json-fetch': benchJsonFetch,
  stored: benchBatchFetch,
  'socket-produce': benchWebSocketProduce,
  partitions: benchManyPartitions,
  push: benchPush,
  client: benchClientProducer,
  groups: benchConsumerGroups,
  queues: benchQueues,
  'failing-jobs': benchFailingJobs,
  'queue-push': benchQueuePush,
  sqs: benchSqs,
  schedules: benchDelayedProduce,
  transactions: benchTransactions,
  keys: benchKeyIndex,
  access: benchAuthentication,
}
/** Benchmarks without a baseline. They start their own brokers and are slow, so `--short` skips them. */
const ABSOLUTE_BENCHMARKS: Record<string, (short: boolean, startup: StartupBenchOptions) => Promise<string[]>> = {
  start: benchStartup,
  'many-partitions': benchManyPartitionsRestart,
  'many-segments': benchStartupWithManySegments,
  recovery: benchCrashRecovery,
  'key-restart': benchKeyIndexRestart,
  memory: benchPartitionMemory,
  polls: benchLongPolls,
  subscribers: benchIdleSubscribers,
  'idle-groups': benchIdleGroups,
  'idle-queues': benchIdleQueues,
  'many-scheduled': benchManyScheduledRecords,
  scrape: benchMetricsScrape,
  console: benchOpenConsole,
  'group-restart': benchGroupRestart,
  upload: benchStreamingUpload,
  'archive-tail': benchTailLatencyDuringArchiveReads,
  'archive-rates': benchArchiveThroughput,
  crowd: benchStalledClients,
}
const HELP = `scripts/bench [OPTIONS]

  --targets    as the first option: measure the release targets beside version 0.3.0; see --targets --help
  --cluster    compare three brokers with a standalone broker (leader on core 0, followers and load on core 1)
  --short      use 3 rounds of 0.25 s and skip the benchmarks without a baseline; takes under a minute
  --only       run only these benchmarks: ${[...Object.keys(BASELINE_BENCHMARKS), ...Object.keys(ABSOLUTE_BENCHMARKS), 'cpu'].join(' ')}
               with --cluster: ${Object.keys(CLUSTER_BENCHMARKS).join(' ')}
  --seconds    duration of each measurement slice (default 2)
  --rounds     number of slices per variant; the median is reported (default 5)
  --warmup     seconds of load per variant before the first slice (default 1.5, or 15 with --cluster)
  --data       parent of the data folders, on the disk to measure (default: the system's temporary folder)
  --beside     a second executable to measure alternately with the first and compare in each row
  NARU_BINARY  the executable to measure (default dist/naru)

Columns:
  ratio          the row's rate divided by the rate of its baseline. Ratios are comparable between machines; rates are not
  relative to    the baseline, which does only the work that no server can avoid. "ideal" is the rate of a minimal
                 server that also waits for one sync of this disk
  p50, p99 ms    latency from request to response, measured by the load generator
  core, cpu µs   utilization of the server's core, and server CPU time per request
  rate ×, cpu ×  with --beside: this executable's rate and CPU time per request, relative to the other's

Run the benchmarks on an idle machine. Any process that shares a core with the server distorts the ratios.`

const { values: options } = parseArgs({
  options: {
    cluster: { type: 'boolean', default: false },
    short: { type: 'boolean', default: false },
    only: { type: 'string' },
    seconds: { type: 'string' },
    rounds: { type: 'string' },
    warmup: { type: 'string' },
    data: { type: 'string' },
    beside: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
})
if (options.help) {
  console.log(HELP)
  process.exit(0)
}
if (options.data !== undefined) process.env['TMPDIR'] = options.data

const seconds = Number(options.seconds ?? (options.short ? 0.25 : 2))
const pace: BenchTiming = {
  seconds,
  // The cluster needs a longer warm-up: a replicated request runs more code, in three processes, and the runtime
  // compiles that code only after thousands of calls.
  warmSeconds: Number(options.warmup ?? (options.short ? 0.6 : options.cluster ? 15 : 1.5)),
  rounds: Number(options.rounds ?? (options.short ? 3 : 5)),
}
const chosen = options.only?.split(',')
const names = options.cluster
  ? Object.keys(CLUSTER_BENCHMARKS)
  : [...Object.keys(BASELINE_BENCHMARKS), ...Object.keys(ABSOLUTE_BENCHMARKS), 'cpu']
const unknown = chosen?.find((name) => !names.includes(name))
if (unknown !== undefined) {
  console.error(`unknown benchmark ${unknown}; available: ${names.join(' ')}`)
  process.exit(2)
}

const TOUCH_BYTES_MAX = 3e9

describeMachine()
if (options.cluster) {
  await runCluster()
  process.exit(0)
}
const paths = Object.entries(BASELINE_BENCHMARKS).filter(([name]) => chosen?.includes(name) ?? name !== 'ceiling')
if (paths.length > 0) await runBaselineBenchmarks(paths)
const reported = Object.entries(ABSOLUTE_BENCHMARKS).filter(([name]) => chosen?.includes(name) ?? !options.short)
for (const [name, run] of reported)
  for (const line of await run(options.short, { beside: options.beside, rounds: pace.rounds }))
    console.log(`${name.padEnd(10)} ${line}`)
if (chosen?.includes('cpu') ?? !options.short) await runCpu()
process.exit(0)

function runCluster(): Promise<void> {
  return ClusterBenchContext.run(pace, async (world) => {
    for (const [name, run] of Object.entries(CLUSTER_BENCHMARKS))
      if (chosen?.includes(name) ?? true) printRows(await run(world))
  })
}

async function runBaselineBenchmarks(
  chosenPaths: readonly (readonly [string, (world: BenchContext) => Promise<BenchResultRow[]>])[],
): Promise<void> {
  const scratch = createScratchFolder('bench')
  let broker: BrokerProcess | null = null
  let beside: BrokerProcess | null = null
  let floors: BaselineServer | null = null
  try {
    if (!options.short) touchMemory(Math.min(TOUCH_BYTES_MAX, freemem() / 2))
    floors = await startBaselineServer(scratch.folder)
    broker = await startBroker(join(scratch.folder, 'data'))
    if (options.beside !== undefined)
      beside = await startBroker(join(scratch.folder, 'beside'), [], { binary: options.beside })
    const before = await MetricsSnapshot.scrape(broker)
    for (const [, run] of chosenPaths) printRows(await run({ broker, beside, floors, folder: scratch.folder, pace }))
    const lag = MetricsSnapshot.quantileBetween(
      'naru_loop_lag_seconds',
      0.99,
      before,
      await MetricsSnapshot.scrape(broker),
    )
    console.log(`event-loop lag p99 over the run: at most ${(lag * 1000).toFixed(1)} ms (bucket bound)`)
  } catch (error) {
    console.error(broker?.output ?? '')
    throw error
  } finally {
    await floors?.stop()
    await broker?.kill()
    await beside?.kill()
    scratch.remove()
  }
}

/** Compares the CPU time of the broker's JSON code with `JSON.parse` and `JSON.stringify`, without any sockets. */
async function runCpu(): Promise<void> {
  const child = Bun.spawn([process.execPath, join(import.meta.dir, 'json.ts')], {
    stdout: 'inherit',
    stderr: 'inherit',
  })
  if ((await child.exited) !== 0) throw new Error('test/bench/json.ts failed')
}

function describeMachine(): void {
  const fileSystem = Bun.spawnSync(['stat', '-f', '-c', '%T', process.env['TMPDIR'] ?? '/tmp'])
    .stdout.toString()
    .trim()
  const version = Bun.spawnSync([binaryPath(), '--version']).stdout.toString().trim()
  console.log(`${version} · Bun ${Bun.version} · ${cpus().length} × ${cpus()[0]?.model ?? '?'} · data on ${fileSystem}`)
  console.log(
    `slices of ${pace.seconds} s, ${pace.rounds} rounds, medians; compare ratios, because absolute figures drift\n`,
  )
}
