// `naru debug bundle`: collects the diagnostics needed to troubleshoot a cluster remotely into one archive. The bundle
// contains only the parts listed here, and never records, keys or secret settings. It includes topic and group names,
// addresses and log lines unless `--hash-names` is given.

import { accessSync, constants, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { type Command, Option } from 'commander'
import type { BrokerListView, EventListView } from '../../wire/index.ts'
import { formatAge, formatBytes, CommandError, UsageError, print } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { addConnectionOptions, CLUSTER_SERVER_OPTION_HELP } from '../remote-command.ts'
import { runDiagnostics } from './doctor.ts'
import { parseDurationOption } from '../duration.ts'
import { NameHasher } from './name-hasher.ts'

interface BundleOptions extends ApiClientOptions {
  output?: string
  /** How far back to collect statistics and log events, in milliseconds. */
  since?: number
  logFile?: string
  hashNames?: boolean
}

interface BundlePart {
  readonly file: string
  readonly path: string
  readonly holds: string
  /** Filters the response body before it is added to the bundle. */
  readonly filter?: (text: string) => string
}

const CLUSTER_PARTS: readonly BundlePart[] = [
  { file: 'health.json', path: '/v1/health', holds: 'health findings' },
  { file: 'cluster.json', path: '/v1/cluster', holds: 'controller, voters and feature level' },
  { file: 'moves.json', path: '/v1/reassignments', holds: 'partition reassignments in progress' },
  { file: 'limits.json', path: '/v1/limits', holds: 'effective limits' },
  { file: 'archive.json', path: '/v1/archive', holds: 'archive status' },
  {
    file: 'topics.json',
    path: '/v1/topics?stats=true&sort=bytes&limit=1000',
    holds: 'the largest topics and their settings',
  },
  {
    file: 'groups.json',
    path: '/v1/groups?stats=true&sort=lag&limit=1000',
    holds: 'the consumer groups with the highest lag',
  },
  { file: 'transactions.json', path: '/v1/transactions', holds: 'open transactions' },
]
/** Number of metrics samples to collect. Several are needed to compute rates. */
const METRICS_SAMPLES = 3
const METRICS_INTERVAL_MS = 5_000
const LOG_BYTES_MAX = 32 << 20
/** Upper limit of `--since`, equal to the period for which a broker retains statistics. */
const SINCE_MS_MAX = 7 * 86_400_000

export function addDebugCommand(program: Command): void {
  const command = program
    .command('debug')
    .description('collect diagnostics for a bug report')
    .command('bundle')
    .description(
      'write the health, metrics and recent log events of the cluster to a .tar.gz file; excludes records and ' +
        'secrets',
    )
    .option('-o, --output <file>', 'output file (default: naru-debug-<date>.tar.gz)')
    .option(
      '--since <duration>',
      'include only statistics and log events from this recent period, such as 1h (at most 7d)',
      parseDurationOption,
    )
    .option(
      '--log-file <file>',
      'also include the end of this log file; brokers keep only their last 1,000 events in memory',
    )
    .addOption(
      new Option(
        '--hash-names',
        'replace names, addresses and messages with hashes, and write the mapping to a separate file',
      ).conflicts('logFile'),
    )
  addConnectionOptions(command, CLUSTER_SERVER_OPTION_HELP).action(bundle)
}

async function bundle({ output: given, since, logFile, hashNames, ...options }: BundleOptions): Promise<void> {
  const output = given ?? `naru-debug-${new Date().toISOString().slice(0, 10)}.tar.gz`
  if (since !== undefined && since > SINCE_MS_MAX) throw new UsageError('--since must be at most 7d')
  const remote = new ApiClient(options)
  checkWritable(output)
  const from = since === undefined ? '' : new Date(Date.now() - since).toISOString()
  const hidden = hashNames === true ? new NameHasher() : null
  const files: Record<string, string> = {}
  let list = ''
  const add = (file: string, description: string, text: string): void => {
    files[file] = hidden === null ? text : file.endsWith('.json') ? hidden.hashJson(text) : hidden.hashMetrics(text)
    list += `${file}: ${description}\n`
  }
  if (logFile !== undefined) add('log.txt', `the end of ${logFile}, unmodified`, await readLogSince(logFile, from))
  const { brokers } = await remote.call<BrokerListView>('GET', '/v1/brokers')
  add('brokers.json', 'list of brokers', JSON.stringify(brokers, null, 2))
  const parts = [...CLUSTER_PARTS, ...statsParts(since), ...brokers.flatMap(({ id }) => brokerParts(id, from))]
  for (const { file, path, holds, filter } of parts) add(file, holds, await fetchPart(remote, path, filter))
  for (let page = 1; page <= METRICS_SAMPLES; page++) {
    if (page > 1) await Bun.sleep(METRICS_INTERVAL_MS)
    const description = `metrics of the contacted broker at ${new Date().toISOString()}`
    add(`metrics-${page}.txt`, description, await fetchPart(remote, '/metrics'))
  }
  add('doctor.json', 'naru doctor results for this host', JSON.stringify(await runDiagnostics(options), null, 2))
  await Bun.Archive.write(output, { 'contents.txt': list, ...files }, { compress: 'gzip' })
  const names = `${output}.names.json`
  if (hidden !== null) writeFileSync(names, `${JSON.stringify(hidden.originalsByHash, null, 2)}\n`, { mode: 0o600 })
  await print(`${list}\n${output}: ${formatBytes(Bun.file(output).size)}\n`)
  if (hidden !== null)
    await print(`${names}: maps hashed names in the bundle to the original names; do not share this file\n`)
}

/**
 * Reads the tail of a log file and returns the complete lines that were written since the time `from`. The result
 * starts after the last line that has an earlier timestamp.
 */
async function readLogSince(path: string, from: string): Promise<string> {
  const file = Bun.file(path)
  const startAt = Math.max(0, file.size - LOG_BYTES_MAX)
  const text = await file
    .slice(startAt)
    .text()
    .catch(() => {
      throw new CommandError(`cannot read log file ${path}`)
    })
  const lines = text.split('\n').slice(startAt > 0 ? 1 : 0)
  const lastOld = lines.findLastIndex((line) => (/"time":"([^"]+)"/.exec(line)?.[1] ?? from) < from)
  return lines.slice(lastOld + 1).join('\n')
}

/** Throws if the output directory is not writable, so that the command fails before the slow collection starts. */
function checkWritable(file: string): void {
  try {
    accessSync(`${dirname(file)}/`, constants.W_OK)
  } catch {
    throw new CommandError(`cannot write ${file}: the directory does not exist or is not writable`)
  }
}

function statsParts(sinceMs: number | undefined): BundlePart[] {
  const holds = 'throughput of each broker'
  if (sinceMs !== undefined) {
    return [
      { file: 'stats.json', path: `/v1/stats?since=${sinceMs}ms`, holds: `${holds} in the last ${formatAge(sinceMs)}` },
    ]
  }
  return [
    { file: 'stats.json', path: '/v1/stats?since=10m', holds: `${holds} in the last ten minutes` },
    { file: 'stats-day.json', path: '/v1/stats?since=24h', holds: `${holds} in the last 24 hours` },
  ]
}

function brokerParts(broker: number, from: string): BundlePart[] {
  return [
    {
      file: `broker-${broker}.json`,
      path: `/v1/brokers/${broker}`,
      holds: `disk and process status of broker ${broker}`,
    },
    {
      file: `events-${broker}.json`,
      path: `/v1/events?broker=${broker}&limit=1000`,
      holds: `recent log events of broker ${broker}`,
      filter: (text) => {
        const page = JSON.parse(text) as EventListView
        return JSON.stringify({ ...page, events: page.events.filter(({ time }) => time >= from) })
      },
    },
  ]
}

/**
 * Fetches one part of the bundle. If the request fails, returns the error message instead, because it may help the
 * diagnosis. The message is formatted so that `NameHasher` can hash it.
 */
async function fetchPart(remote: ApiClient, path: string, shorten = (text: string) => text): Promise<string> {
  try {
    return shorten(await (await remote.send(path, { method: 'GET' })).text())
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    const failed = JSON.stringify(error.message)
    return path === '/metrics' ? `# failed=${failed}\n` : `{"failed":${failed}}\n`
  }
}
