// Entry point of `scripts/bench`. Compares each broker operation with a baseline server that does only the unavoidable
// work.
//
// The compiled binary and the baseline server share core 0, and the load generator uses core 1. Variants are
// interleaved in rounds and reported as medians, so ratios stay stable while absolute rates drift. A missed target is
// reported, but fails the run only with `--strict`. Any error always fails the run.

import { cpus, freemem } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { binaryPath, type BrokerProcess, scratchFolder } from '../support/broker-process.ts'
import { accessChecks } from './access-paths.ts'
import { archiveRates, archiveTail } from './archive-tail.ts'
import type { BenchWorld, Row } from './bench-world.ts'
import { client } from './client-paths.ts'
import { CLUSTER_PATHS } from './cluster-paths.ts'
import { ClusterWorld } from './cluster-world.ts'
import type { Pace } from './comparison.ts'
import { crowd } from './crowd.ts'
import { touchMemory } from './disk-floor.ts'
import { jsonFetch, storedFetch } from './fetch-paths.ts'
import { groupRestart, groups, idleGroups } from './group-paths.ts'
import { ceiling } from './load-ceiling.ts'
import { openConsole, scrapeSteps } from './monitoring.ts'
import { batches, jsonProduce, manyPartitions, singlePosts } from './produce-paths.ts'
import { idleSubscribers } from './push-idle.ts'
import { push } from './push-paths.ts'
import { idleQueues, queues } from './queue-paths.ts'
import { memory, parkedPolls, recovery, startOfManySegments, upload } from './reported.ts'
import { manyScheduled, schedules } from './schedule-paths.ts'
import { socketProduce } from './socket-produce.ts'
import { type Floors, Metrics, startBroker, startFloors } from './servers.ts'
import { printRows } from './table.ts'
import { transactions } from './transaction-paths.ts'

const PATHS: Record<string, (world: BenchWorld) => Promise<Row[]>> = {
  ceiling,
  single: singlePosts,
  batches,
  'json-produce': jsonProduce,
  'json-fetch': jsonFetch,
  stored: storedFetch,
  'socket-produce': socketProduce,
  partitions: manyPartitions,
  push,
  client,
  groups,
  queues,
  schedules,
  transactions,
  access: accessChecks,
}
/** Benchmarks without a baseline. They start their own brokers and are slow, so `--short` skips them. */
const REPORTED: Record<string, (short: boolean) => Promise<string[]>> = {
  start: startOfManySegments,
  recovery,
  memory,
  polls: parkedPolls,
  subscribers: idleSubscribers,
  'idle-groups': idleGroups,
  'idle-queues': idleQueues,
  'many-scheduled': manyScheduled,
  scrape: scrapeSteps,
  console: openConsole,
  'group-restart': groupRestart,
  upload,
  'archive-tail': archiveTail,
  'archive-rates': archiveRates,
  crowd,
}
const HELP = `scripts/bench [--short] [--only NAME[,NAME]] [--seconds S] [--rounds N] [--data DIR] [--beside FILE] [--strict]

  --cluster    three brokers beside one alone; leader on core 0, followers and load on core 1
  --short      slices of 0.25 s, 3 rounds, no reported figures: under a minute
  --only       of: ${[...Object.keys(PATHS), ...Object.keys(REPORTED), 'cpu'].join(' ')}
               with --cluster of: ${Object.keys(CLUSTER_PATHS).join(' ')}
  --seconds    length of a slice (2)
  --rounds     slices of each variant, of which the median counts (5)
  --data       where data folders are made: must be on the disk to be measured (the system's temporary folder)
  --beside     another executable, measured in turn with the first: its figures beside each row
  --strict     exit 1 when a target is missed
  NARU_BINARY  the executable to measure (dist/naru)

How to read a row:
  ratio, of    its rate over that of the floor named beside it, which does only what no server could leave out; "ideal" is the rate of
               a bare server that also waits for one sync of this disk. Ratios hold from machine to machine, rates do not
  target       what the ratio should be at least, or processor time at most; ok or MISS
  p50, p99 ms  from request to answer, as the load saw it
  core, cpu µs how busy the server's core was, and processor time of the server for one request
  × other, its cpu   with --beside: this executable's rate, and its processor time for a request, over the other's
Run it with nothing else at work: what shares a core with the server shows up in the ratio too.`

const { values: options } = parseArgs({
  options: {
    cluster: { type: 'boolean', default: false },
    short: { type: 'boolean', default: false },
    only: { type: 'string' },
    seconds: { type: 'string' },
    rounds: { type: 'string' },
    data: { type: 'string' },
    beside: { type: 'string' },
    strict: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
if (options.help) {
  console.log(HELP)
  process.exit(0)
}
if (options.data !== undefined) process.env['TMPDIR'] = options.data

const seconds = Number(options.seconds ?? (options.short ? 0.25 : 2))
const pace: Pace = {
  seconds,
  // The cluster needs a longer warm-up: a replicated request runs more code, in three processes, and the runtime
  // compiles that code only after thousands of calls.
  warmSeconds: options.short ? 0.6 : options.cluster ? 15 : 1.5,
  rounds: Number(options.rounds ?? (options.short ? 3 : 5)),
}
const chosen = options.only?.split(',')
const names = options.cluster ? Object.keys(CLUSTER_PATHS) : [...Object.keys(PATHS), ...Object.keys(REPORTED), 'cpu']
const unknown = chosen?.find((name) => !names.includes(name))
if (unknown !== undefined) {
  console.error(`no path ${unknown}; there are ${names.join(' ')}`)
  process.exit(2)
}

const TOUCH_BYTES_MAX = 3e9

describeMachine()
if (options.cluster) {
  const missed = await runCluster()
  process.exit(missed && options.strict ? 1 : 0)
}
let failed = false
const paths = Object.entries(PATHS).filter(([name]) => chosen?.includes(name) ?? name !== 'ceiling')
if (paths.length > 0) failed = await runPaths(paths)
const reported = Object.entries(REPORTED).filter(([name]) => chosen?.includes(name) ?? !options.short)
for (const [name, run] of reported)
  for (const line of await run(options.short)) console.log(`${name.padEnd(10)} ${line}`)
if (chosen?.includes('cpu') ?? !options.short) await runCpu()
process.exit(failed && options.strict ? 1 : 0)

function runCluster(): Promise<boolean> {
  return ClusterWorld.run(pace, async (world) => {
    let missed = false
    for (const [name, run] of Object.entries(CLUSTER_PATHS))
      if (chosen?.includes(name) ?? true) missed = printRows(await run(world)) || missed
    return missed
  })
}

async function runPaths(
  chosenPaths: readonly (readonly [string, (world: BenchWorld) => Promise<Row[]>])[],
): Promise<boolean> {
  const scratch = scratchFolder('bench')
  let broker: BrokerProcess | null = null
  let beside: BrokerProcess | null = null
  let floors: Floors | null = null
  let missed = false
  try {
    if (!options.short) touchMemory(Math.min(TOUCH_BYTES_MAX, freemem() / 2))
    floors = await startFloors(scratch.folder)
    broker = await startBroker(join(scratch.folder, 'data'))
    if (options.beside !== undefined)
      beside = await startBroker(join(scratch.folder, 'beside'), [], { binary: options.beside })
    const before = await Metrics.scrape(broker)
    for (const [, run] of chosenPaths)
      missed = printRows(await run({ broker, beside, floors, folder: scratch.folder, pace })) || missed
    const lag = Metrics.quantileBetween('naru_loop_lag_seconds', 0.99, before, await Metrics.scrape(broker))
    console.log(`loop lag p99 throughout: at most ${(lag * 1000).toFixed(1)} ms (bucket bound)`)
  } catch (error) {
    console.error(broker?.output ?? '')
    throw error
  } finally {
    await floors?.stop()
    await broker?.kill()
    await beside?.kill()
    scratch.remove()
  }
  return missed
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
    `slices of ${pace.seconds} s, ${pace.rounds} rounds, medians; ratios are what holds, absolute figures drift\n`,
  )
}
