// Entry point of `scripts/compare`. Measures Naru and other systems in turn on one machine, and prints Markdown tables.
// `scripts/bench` runs it without the other systems.

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, cpus, totalmem } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import { binaryPath } from '../support/broker-process.ts'
import { measureSyncedWriteRate } from './disk-floor.ts'
import { drawChart } from './runner/chart.ts'
import { compareAllocation } from './scenarios/allocation.ts'
import { compareBacklogReads, compareCaughtUpPolls, compareGroupBacklog } from './scenarios/backlog.ts'
import { compareCalls, compareSlowSyncRoundTrips } from './scenarios/calls.ts'
import { compareDefaults } from './scenarios/defaults.ts'
import { compareDefaultWorkers, compareSlowSyncWorkers } from './scenarios/default-workers.ts'
import { compareFeeds } from './scenarios/feeds.ts'
import {
  compareBalancedCluster,
  compareClusterPages,
  compareCompression,
  compareKeyedBatches,
  comparePolls,
  compareSmallReads,
} from './scenarios/http.ts'
import { buildLoadGenerator, installTools, type Peer } from './runner/install.ts'
import { compareFailover, compareManyPartitions, compareStartup } from './scenarios/lifecycle.ts'
import { stopClients } from './runner/load.ts'
import { killChildren } from './runner/processes.ts'
import { mergeResults, type Results, withoutBeside } from './runner/results.ts'
import { ComparisonRun, type RunOptions } from './runner/run.ts'
import { defineNaru, definePeer } from './runner/systems.ts'
import { formatConditions, formatSummary, formatTables } from './runner/tables.ts'
import { formatTargets } from './runner/targets.ts'
import {
  compareKeys,
  compareManyConnections,
  compareSustainedBatches,
  compareBatches,
  compareBrokerCounts,
  compareConsumers,
  compareLatency,
  compareReplicatedSingles,
  compareReplication,
  compareSingleRecords,
  compareSlowSyncLatency,
} from './scenarios/throughput.ts'
import {
  compareReplicatedSingleJobs,
  compareReplicatedWorkers,
  compareWarmSingleJobs,
  compareWorkers,
} from './scenarios/jobs.ts'
import { compareIndexedWrites, measureIndexRestart } from './scenarios/key-index.ts'
import {
  compareKafkaConsumers,
  compareKafkaHeaders,
  compareKafkaListener,
  compareReplicatedKafkaListener,
  compareWarmBatches,
} from './scenarios/kafka-listener.ts'
import { measureKafkaSteps } from './scenarios/kafka-steps.ts'
import { comparePythonDefaults, comparePythonJobs, comparePythonSlowSyncs } from './scenarios/python-jobs.ts'
import { compareSqs } from './scenarios/sqs.ts'
import { measurePrivateFeeds } from './scenarios/private-feeds.ts'
import { compareDiskFaults } from './scenarios/disk-faults.ts'
import { measureLargeCluster } from './scenarios/large-cluster.ts'
import { measureDelayedRecordMemory, measureObjectMemory } from './scenarios/memory.ts'
import { compareBulkKeys } from './scenarios/bulk-keys.ts'
import { compareRecordKeys } from './scenarios/record-keys.ts'
import { measureLargeRecordSteps } from './scenarios/large-record-steps.ts'

type Scenarios = Record<string, (run: ComparisonRun) => Promise<void>>

/** The scenarios behind the figures outside the main comparison. They start their own brokers, and most ignore `--beside`. */
const FEATURE_SCENARIOS: Scenarios = {
  'key-index': compareIndexedWrites,
  'key-restart': measureIndexRestart,
  'record-keys': compareRecordKeys,
  'kafka-steps': measureKafkaSteps,
  'large-record-steps': measureLargeRecordSteps,
  sqs: compareSqs,
  python: comparePythonJobs,
  'python-defaults': comparePythonDefaults,
  'python-slow-syncs': comparePythonSlowSyncs,
  memory: measureObjectMemory,
  'many-scheduled': measureDelayedRecordMemory,
  'private-feeds': measurePrivateFeeds,
  'disk-faults': compareDiskFaults,
  'large-cluster': measureLargeCluster,
}
const CALL_SCENARIOS: Scenarios = {
  calls: (run) => compareCalls(run, { section: 'Calls' }),
  'calls-slow-syncs': compareSlowSyncRoundTrips,
  'calls-clients': (run) => compareCalls(run, { section: 'Calls through each client', hasAllClients: true }),
  'calls-history': (run) => compareCalls(run, { section: 'Calls after a long history', hasHistory: true }),
  'calls-cluster': (run) => compareCalls(run, { section: 'Calls on three brokers', size: 3 }),
}
/** The scenarios of a group share their servers. All servers are stopped between groups. */
const SCENARIO_GROUPS: Scenarios[] = [
  {
    single: compareSingleRecords,
    connections: compareManyConnections,
    batches: compareBatches,
    consume: compareConsumers,
    latency: compareLatency,
    jobs: compareWorkers,
    keys: compareKeys,
    sustained: compareSustainedBatches,
    'kafka-port': compareKafkaListener,
    'kafka-headers': compareKafkaHeaders,
    'kafka-consumers': compareKafkaConsumers,
  },
  { 'slow-syncs': compareSlowSyncLatency },
  { feeds: compareFeeds },
  { 'bulk-keys': compareBulkKeys },
  { 'small-reads': compareSmallReads, polls: comparePolls, compression: compareCompression },
  { pages: compareClusterPages, balanced: compareBalancedCluster, 'keyed-batches': compareKeyedBatches },
  {
    replication: compareReplication,
    'replicated-singles': compareReplicatedSingles,
    'replicated-single-jobs': compareReplicatedSingleJobs,
    'replicated-jobs': compareReplicatedWorkers,
    'kafka-replicas': compareReplicatedKafkaListener,
    failover: compareFailover,
  },
  { 'warm-batches': compareWarmBatches },
  { defaults: (run) => compareDefaults(run, 1) },
  { 'default-workers': compareDefaultWorkers },
  { 'slow-sync-workers': compareSlowSyncWorkers },
  { 'replicated-defaults': (run) => compareDefaults(run, 3) },
  { 'warm-jobs': (run) => compareWarmSingleJobs(run, 1) },
  { 'replicated-warm-jobs': (run) => compareWarmSingleJobs(run, 3) },
  { backlog: compareBacklogReads, 'caught-up': compareCaughtUpPolls, 'group-backlog': compareGroupBacklog },
  { allocation: compareAllocation },
  { start: compareStartup },
  { brokers: compareBrokerCounts },
  { partitions: compareManyPartitions },
  ...Object.entries(CALL_SCENARIOS).map(([name, scenario]) => ({ [name]: scenario })),
  FEATURE_SCENARIOS,
]
const SCENARIOS = SCENARIO_GROUPS.flatMap((group) => Object.keys(group))
/** The scenarios that need no load generator, so that nothing has to be downloaded for them. */
const IN_PROCESS_SCENARIOS = [
  'feeds',
  'bulk-keys',
  'small-reads',
  'polls',
  'compression',
  'pages',
  'balanced',
  'keyed-batches',
  'backlog',
  'caught-up',
  ...Object.keys({ ...CALL_SCENARIOS, ...FEATURE_SCENARIOS }),
]
/** The scenarios that mean something only beside another version of Naru. */
const VERSION_SCENARIOS = ['bulk-keys', 'small-reads', 'polls', 'compression', 'backlog', 'caught-up']
const OPTIONAL_SCENARIOS = [
  ...VERSION_SCENARIOS,
  'allocation',
  'warm-batches',
  'keyed-batches',
  ...Object.keys({ ...CALL_SCENARIOS, ...FEATURE_SCENARIOS }),
]
const PEERS: Peer[] = ['kafka', 'nats', 'redis']
const TARGET_DEFAULTS = {
  only: ['single', 'jobs', 'kafka-consumers', 'balanced', 'replicated-jobs', 'defaults', 'default-workers', 'start'],
  peers: [],
}
const SHORT_DEFAULTS = {
  only: ['small-reads', 'polls', 'record-keys', 'sqs'],
  peers: [],
  warmup: 1.5,
  steadyWarmup: 1.5,
  seconds: 0.25,
}
const SOURCE_CLIENT = join(import.meta.dir, '../../src/client/index.ts')
const PAGE_SECTION = /(?<=<!-- comparison -->\n)[^]*(?=<!-- \/comparison -->)/
const PAGE_SUMMARY = /(?<=<!-- summary -->\n)[^]*(?=<!-- \/summary -->)/

interface Options {
  only: string[]
  peers: Peer[]
  beside?: string
  besideClient?: string
  targets?: true
  strict?: true
  rounds: number
  longRounds: number
  latencySamples: number
  sustainedSeconds: number
  seconds: number
  detailSeconds: number
  timeout: number
  resume?: true
  warmup: number
  clusterWarmup: number
  steadyWarmup: number
  rows?: RegExp
  cache: string
  data?: string
  json?: string
  chart?: string
  page?: string[]
  from?: string[]
}

function parseNames(allowed: readonly string[]): (text: string) => string[] {
  return (text) => {
    const names = text === '' ? [] : text.split(',')
    if (names.every((name) => allowed.includes(name))) return names
    throw new InvalidArgumentError(`Choose from ${allowed.join(', ')}.`)
  }
}

function parsePositive(text: string): number {
  if (Number(text) > 0 && Number.isFinite(Number(text))) return Number(text)
  throw new InvalidArgumentError('Expected a positive number.')
}

function parseCount(text: string): number {
  if (/^[1-9]\d*$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Expected a positive integer.')
}

function parsePattern(text: string): RegExp {
  try {
    return new RegExp(text)
  } catch {
    throw new InvalidArgumentError('Expected a regular expression.')
  }
}

function parseExistingFile(path: string): string {
  if (existsSync(path)) return resolve(path)
  throw new InvalidArgumentError('The file does not exist.')
}

const program = new Command('scripts/compare')
  .description(
    'Measure dist/naru (or NARU_BINARY) beside Kafka, NATS JetStream, Redis and BullMQ. Run it on an idle Linux ' +
      'machine that has Go, Java 25, Maven, strace, HAProxy, micromamba and npm. Relative paths start at the repository root.',
  )
  .option(
    '--only <names>',
    `scenarios to run, separated by commas; also ${OPTIONAL_SCENARIOS.join(', ')}`,
    parseNames(SCENARIOS),
    SCENARIOS.filter((name) => !OPTIONAL_SCENARIOS.includes(name)),
  )
  .option('--peers <names>', 'systems to compare with, separated by commas', parseNames(PEERS), PEERS)
  .option('--beside <file>', 'a second Naru executable to compare with; --page and --chart omit it', parseExistingFile)
  .option('--beside-client <folder>', 'the built client package to use with that executable', parseExistingFile)
  .addOption(
    new Option('--targets', 'compare only with --beside, and print the ratios with their targets').implies(
      TARGET_DEFAULTS,
    ),
  )
  .addOption(new Option('--short', 'run a few scenarios briefly, without downloads').implies(SHORT_DEFAULTS))
  .addOption(
    new Option('--cluster', 'run the scenarios with three brokers').implies({
      only: [
        'pages',
        'balanced',
        'replication',
        'replicated-singles',
        'replicated-single-jobs',
        'replicated-jobs',
        'failover',
      ],
    }),
  )
  .option('--strict', 'with --targets, exit with code 1 if a target is missed')
  .option('--rounds <count>', 'number of measurements of each system in each row', parseCount, 3)
  .option('--long-rounds <count>', 'number of measurements in the sustained and slow-sync rows', parseCount, 1)
  .option('--latency-samples <count>', 'number of records in one latency measurement', parseCount, 4_000)
  .option('--sustained-seconds <seconds>', 'duration of one sustained measurement', parsePositive, 15)
  .option('--seconds <seconds>', 'duration of one measurement', parsePositive, 3)
  .option(
    '--detail-seconds <seconds>',
    'limit on that duration outside the main rows and the targets',
    parsePositive,
    1,
  )
  .option('--warmup <seconds>', 'time limit of a warm-up of a main row; the others are proportional', parsePositive, 8)
  .option(
    '--cluster-warmup <seconds>',
    'that limit while the servers of a cluster are still compiling',
    parsePositive,
    60,
  )
  .option(
    '--steady-warmup <seconds>',
    'the warm-up of a main row goes on for up to this long, until it is level',
    parsePositive,
    60,
  )
  .option(
    '--rows <pattern>',
    'in scenarios with separate measurements, run only those whose labels match',
    parsePattern,
  )
  .option('--timeout <seconds>', 'time after which a scenario fails, and the next one starts', parsePositive, 1_200)
  .option('--cache <folder>', 'folder in which the other systems are installed', '.tools/compare')
  .option('--data <folder>', 'parent of the data folders, on the disk to measure (default: the cache folder)')
  .option('--json <file>', 'write the value of every round to this file')
  .option('--resume', 'keep the results in the --json file, and skip the scenarios that it has finished')
  .option('--chart <file>', 'write an SVG chart to this file')
  .option('--page <files...>', 'replace the tables between the summary and comparison markers of these Markdown files')
  .option(
    '--from <files...>',
    'report these JSON files instead of measuring; a later file replaces rows of an earlier one',
  )
  .parse()
const options = program.opts<Options>()
/** The results that `--resume` continues. */
const resumed =
  options.resume && options.json !== undefined && existsSync(options.json) ? [readResults(options.json)] : []

async function measure(): Promise<Results> {
  const executable = resolve(binaryPath())
  const tools = await installTools(resolve(options.cache), options.peers)
  if (options.only.some((name) => !IN_PROCESS_SCENARIOS.includes(name))) await buildLoadGenerator(tools)
  const naru = defineNaru('Naru', executable, SOURCE_CLIENT)
  const besideClient = options.besideClient === undefined ? SOURCE_CLIENT : join(options.besideClient, 'index.js')
  const beside =
    options.beside === undefined ? null : defineNaru(`\`${basename(options.beside)}\``, options.beside, besideClient)
  const peers = options.peers.map((peer) => definePeer(peer, tools))
  const { rounds, seconds, warmup: warmupSeconds } = options
  const detailSeconds = Math.min(seconds, options.detailSeconds)
  const dataParent = resolve(options.data ?? options.cache)
  mkdirSync(dataParent, { recursive: true })
  const dataFolder = mkdtempSync(join(dataParent, 'run-'))
  const page = new Uint8Array(4_096)
  const results: Results = {
    machine: `${availableParallelism()} cores (${cpus()[0].model}) and ${Math.round(totalmem() / 2 ** 30)} GiB of memory`,
    syncMs: (1_000 * page.length) / measureSyncedWriteRate(dataFolder, page, 1, 0.5),
    rounds,
    seconds,
    detailSeconds,
    systems: [naru, ...peers].map(({ name, durability }) => ({ name, ...durability })),
    beside: beside?.name ?? null,
    rows: [],
    failures: [],
    finished: [],
  }
  const memoryFolder = mkdtempSync('/dev/shm/naru-compare-')
  // Removing the folders of 10,000 partitions is slow, so it happens after the results have been reported.
  process.on('exit', () => {
    killChildren()
    for (const folder of [dataFolder, memoryFolder]) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  // A load that has failed can leave requests and sockets behind, whose errors must not end the run.
  for (const event of ['uncaughtException', 'unhandledRejection'])
    process.on(event, (error: unknown) => results.failures.push(String(error)))
  await runScenarios(
    { ...options, tools, naru, beside, peers, dataFolder, memoryFolder, detailSeconds, warmupSeconds },
    results,
  )
  return mergeResults([...resumed, results])
}

/** Saves the results after each scenario. After a failed one, the next starts with new servers. */
async function runScenarios(runOptions: RunOptions, results: Results): Promise<void> {
  const pending = options.only.filter((name) => !resumed.some(({ finished }) => finished.includes(name)))
  const { failures, finished } = results
  let run = new ComparisonRun(runOptions, results)
  for (const group of SCENARIO_GROUPS) {
    for (const [name, scenario] of Object.entries(group).filter(([name]) => pending.includes(name))) {
      const [startedAt, failuresBefore] = [performance.now(), failures.length]
      const timeout = Promise.withResolvers<void>()
      using _ = setTimeout(
        () => timeout.reject(new Error(`Timed out after ${options.timeout} s`)),
        1_000 * options.timeout,
      )
      await Promise.race([scenario(run), timeout.promise]).catch((error: unknown) => failures.push(String(error)))
      const ownFailures = failures.splice(failuresBefore).map((text) => `${name}: ${text}`)
      failures.push(...ownFailures)
      if (ownFailures.length === 0) finished.push(name)
      else {
        console.error(ownFailures.join('\n'))
        run.abandon()
        stopClients()
        killChildren()
        run = new ComparisonRun(runOptions, results)
      }
      console.error(`Finished ${name} in ${Math.round((performance.now() - startedAt) / 1_000)} s`)
      saveResults(mergeResults([...resumed, results]))
    }
    await run.stopDeployments()
  }
}

function saveResults(results: Results): void {
  if (options.json !== undefined) writeFileSync(options.json, `${JSON.stringify(results, null, 2)}\n`)
}

function readResults(file: string): Results {
  return JSON.parse(readFileSync(file, 'utf8')) as Results
}

/** Prints the table of targets. Returns false if one is missed. */
function reportTargets(results: Results): boolean {
  const { table, isMet } = formatTargets(results)
  console.log(`${formatConditions(results)}\n\n${table}`)
  for (const failure of results.failures) console.error(failure)
  return isMet
}

function report(results: Results): void {
  console.log(formatTables(results))
  if (options.chart !== undefined) writeFileSync(options.chart, drawChart(withoutBeside(results)))
  for (const path of options.page ?? []) {
    const page = readFileSync(path, 'utf8')
    writeFileSync(
      path,
      page
        .replace(PAGE_SUMMARY, () => `${formatSummary(withoutBeside(results))}\n\n`)
        .replace(PAGE_SECTION, () => `${formatTables(withoutBeside(results))}\n\n`),
    )
  }
}

for (const path of options.page ?? []) {
  const page = existsSync(path) ? readFileSync(path, 'utf8') : ''
  if (!PAGE_SECTION.test(page) && !PAGE_SUMMARY.test(page))
    program.error(`error: ${path} is not a page with <!-- summary --> or <!-- comparison --> markers`)
}
if (options.targets && options.beside === undefined && options.from === undefined) {
  program.error('error: --targets needs --beside or --from')
}
const results = options.from === undefined ? await measure() : mergeResults(options.from.map(readResults))
saveResults(results)
if (!options.targets) report(results)
const isMissed = options.targets && !reportTargets(results) && options.strict
process.exit(results.failures.length > 0 || isMissed ? 1 : 0)
