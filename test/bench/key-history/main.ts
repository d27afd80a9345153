// Measures filtered reads of `dist/naru` beside an older executable and NATS, and prints a table for each batch size.

import { cpSync, existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { binaryPath, type BrokerProcess } from '../../support/broker-process.ts'
import { installTools, VERSIONS } from '../runner/install.ts'
import { fillTopic, measureJobs, measureKeys, measurePages, measureUnfiltered, PAGES_ROW, withBroker } from './naru.ts'
import { fillStream, measureSubjects, withNats } from './nats.ts'
import type { Column } from './workload.ts'

/** The older executable takes minutes for the pages, so it is stopped at this multiple of the newer one's CPU time. */
const PAGES_RATIO_MAX = 5

const options = new Command()
  .option('--beside <executable>', 'an older version of Naru, which also fills the data folders')
  .option('--records <count>', 'a multiple of 10,000', '2000000')
  .option('--batches <sizes>', 'the numbers of records in a batch', '1000,1')
  .option('--only <parts>', 'the parts to measure', 'keys,jobs,pages,unfiltered,nats')
  .option('--cache <folder>', 'keeps NATS and the filled data folders between runs', '.tools/compare')
  .parse()
  .opts<{ beside?: string; records: string; batches: string; only: string; cache: string }>()
const records = Number(options.records)
const parts = options.only.split(',')
const cache = resolve(options.cache)

/** Returns a data folder, and fills it unless an earlier run has done so. */
async function prepareFolder(name: string, fill: (data: string) => unknown): Promise<string> {
  const data = join(cache, `history-${records}-${name}`)
  if (existsSync(data)) return data
  const partial = `${data}.partial`
  rmSync(partial, { recursive: true, force: true })
  mkdirSync(partial, { recursive: true })
  await fill(partial)
  renameSync(partial, data)
  return data
}

async function measureNaru(binary: string, data: string, batchRecords: number, pagesCpuMsMax: number): Promise<Column> {
  const measurements: Record<string, (broker: BrokerProcess) => Promise<Column>> = {
    keys: measureKeys,
    jobs: measureJobs,
    pages: (broker) => measurePages(broker, pagesCpuMsMax),
    unfiltered: (broker) => measureUnfiltered(broker, batchRecords),
  }
  const rows: [string, number | string][] = []
  for (const [part, measure] of Object.entries(measurements))
    if (parts.includes(part)) rows.push(...(await withBroker(binary, data, measure)))
  return new Map(rows)
}

async function measureNats(): Promise<Column> {
  const { natsServer } = await installTools(cache, ['nats'])
  const data = await prepareFolder('nats', (folder) =>
    withNats(natsServer, folder, (nats) => fillStream(nats, records)),
  )
  return withNats(natsServer, data, measureSubjects)
}

function printTable(title: string, columns: ReadonlyMap<string, Column>): void {
  const format = (value: number | string = ''): string =>
    typeof value === 'string' ? value : value.toLocaleString('en', { maximumSignificantDigits: 3 })
  console.log(`| ${[title, ...columns.keys()].join(' | ')} |\n|${'---|'.repeat(columns.size + 1)}`)
  for (const label of new Set(columns.values().flatMap((column) => column.keys())))
    console.log(`| ${[label, ...columns.values().map((column) => format(column.get(label)))].join(' | ')} |`)
  console.log()
}

for (const batchRecords of options.batches.split(',').map(Number)) {
  const { beside } = options
  const fill = (data: string): Promise<void> =>
    withBroker(beside ?? binaryPath(), data, (broker) => fillTopic(broker, records, batchRecords))
  const olderData = beside && (await prepareFolder(`${batchRecords}-beside`, fill))
  // The newer broker gets a copy, because it raises the feature level of its folder.
  const data = await prepareFolder(
    String(batchRecords),
    olderData ? (copy) => cpSync(olderData, copy, { recursive: true }) : fill,
  )
  const current = await measureNaru(binaryPath(), data, batchRecords, Infinity)
  const columns = new Map([['Naru', current]])
  if (beside && olderData) {
    const [version] = /\d+\.\d+\.\d+/.exec(Bun.spawnSync([beside, '--version']).stdout.toString())!
    const pagesCpuMsMax = PAGES_RATIO_MAX * Number(current.get(PAGES_ROW))
    columns.set(`Naru ${version}`, await measureNaru(beside, olderData, batchRecords, pagesCpuMsMax))
  }
  // NATS stores each message separately.
  if (parts.includes('nats') && batchRecords === 1) columns.set(`NATS ${VERSIONS.nats}`, await measureNats())
  printTable(`Batches of ${batchRecords.toLocaleString('en')} (server CPU ms)`, columns)
}
