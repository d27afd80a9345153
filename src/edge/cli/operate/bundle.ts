// naru debug bundle: what somebody needs who is to find out from afar why a cluster does badly, in one file. It holds what is named here
// and nothing else: no records, no keys, no settings that are secret. Names of topics and groups, addresses and lines of the log are in it.

import { accessSync, constants } from 'node:fs'
import { dirname } from 'node:path'
import type { Command } from 'commander'
import type { BrokerListView } from '../../wire/index.ts'
import { bytesText, CommandFailed, print } from '../output.ts'
import { KEY_FILE, Remote, type RemoteOptions, SERVER_DEFAULT } from '../remote.ts'
import { examine } from './doctor.ts'

interface BundleOptions extends RemoteOptions {
  output: string
}

interface Part {
  readonly file: string
  readonly path: string
  readonly holds: string
}

const CLUSTER_PARTS: readonly Part[] = [
  { file: 'health.json', path: '/v1/health', holds: 'what is wrong, and since when' },
  { file: 'cluster.json', path: '/v1/cluster', holds: 'the controller, the voters, the feature level' },
  { file: 'moves.json', path: '/v1/reassignments', holds: 'partitions that are being moved' },
  { file: 'limits.json', path: '/v1/limits', holds: 'limits in force' },
  { file: 'archive.json', path: '/v1/archive', holds: 'how the archive does' },
  { file: 'stats.json', path: '/v1/stats?since=10m', holds: 'what went through each broker in the last ten minutes' },
  { file: 'stats-day.json', path: '/v1/stats?since=24h', holds: 'the same of a day' },
  {
    file: 'topics.json',
    path: '/v1/topics?stats=true&sort=bytes&limit=1000',
    holds: 'the largest topics and their settings',
  },
  {
    file: 'groups.json',
    path: '/v1/groups?stats=true&sort=lag&limit=1000',
    holds: 'the groups that are furthest behind',
  },
  { file: 'transactions.json', path: '/v1/transactions', holds: 'open transactions' },
]
/** So that rates can be told. */
const METRICS_PAGES = 3
const METRICS_EVERY_MS = 5_000

export function addDebugCommand(program: Command): void {
  program
    .command('debug')
    .description('what helps somebody else to find a fault')
    .command('bundle')
    .description('write health, metrics and the latest log of all brokers to one file, without records and keys')
    .option('-o, --output <file>', 'where to', `naru-debug-${new Date().toISOString().slice(0, 10)}.tar.gz`)
    .option('--server <url>', 'any broker of the cluster', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .action(bundle)
}

async function bundle({ output, ...options }: BundleOptions): Promise<void> {
  const remote = new Remote(options)
  checkWritable(output)
  const { brokers } = await remote.call<BrokerListView>('GET', '/v1/brokers')
  const parts = [...CLUSTER_PARTS, ...brokers.flatMap(({ id }) => partsOf(id))]
  const files: Record<string, string> = { 'brokers.json': JSON.stringify(brokers, null, 2) }
  const contents = new Map([['brokers.json', 'the brokers']])
  for (const { file, path, holds } of parts) {
    files[file] = await textAt(remote, path)
    contents.set(file, holds)
  }
  for (let page = 1; page <= METRICS_PAGES; page++) {
    if (page > 1) await Bun.sleep(METRICS_EVERY_MS)
    files[`metrics-${page}.txt`] = await textAt(remote, '/metrics')
    contents.set(`metrics-${page}.txt`, `metrics of the broker that was asked, at ${new Date().toISOString()}`)
  }
  files['doctor.json'] = JSON.stringify(await examine(options), null, 2)
  contents.set('doctor.json', 'this machine, as naru doctor sees it')
  const list = [...contents].map(([file, holds]) => `${file}: ${holds}\n`).join('')
  await Bun.Archive.write(output, { 'contents.txt': list, ...files }, { compress: 'gzip' })
  await print(`${list}\n${output}: ${bytesText(Bun.file(output).size)}\n`)
}

/** Gathering takes a while, which nobody is to wait for in vain. */
function checkWritable(file: string): void {
  try {
    accessSync(`${dirname(file)}/`, constants.W_OK)
  } catch {
    throw new CommandFailed(`${file} cannot be written: its folder is not there, or not yours`)
  }
}

function partsOf(broker: number): Part[] {
  return [
    { file: `broker-${broker}.json`, path: `/v1/brokers/${broker}`, holds: `disk and process of broker ${broker}` },
    {
      file: `events-${broker}.json`,
      path: `/v1/events?broker=${broker}&limit=1000`,
      holds: `the latest lines of the log of broker ${broker}`,
    },
  ]
}

/** A part that cannot be had says why: that may be the fault. */
async function textAt(remote: Remote, path: string): Promise<string> {
  try {
    return await (await remote.send(path, { method: 'GET' })).text()
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error
    return `${error.message}\n`
  }
}
