// Measures what erasure costs on a standalone broker.
//
//   scripts/build && bun test/bench/erasure.ts pass [--mib 2048] [--keys 1000]
//   scripts/build && bun test/bench/erasure.ts many [--mib 256] [--keys 100] [--compact]
//   scripts/build && bun test/bench/erasure.ts backups [--delayed 1000000] [--days 28] [--scattered]
//
// `pass` erases keys from a full topic, while 16 connections write to another one. `backups` measures how daily backups
// with `--keep 7d` grow if `__schedules` is compacted weekly. It runs the broker on the simulator's clock and disk.
// `many` sends erasures of one key each, and compares the time and the reads of their searches with those of a single one.

import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BackupRun } from '../../src/core/services/backup/index.ts'
import { isSegmentPath } from '../../src/core/storage/log/index.ts'
import type { ErasurePreviewView, ErasureView } from '../../src/edge/wire/index.ts'
import { FrontEndRig } from '../edge/operations/front-end-rig.ts'
import { connectTool, createToolContext, MemoryBackupFiles } from '../sim/cluster/backup/tool.ts'
import { SimRandom } from '../sim/random.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { encodeHttpRequest, LoadGenerator } from './load.ts'

const MIB = 1024 * 1024
const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const MEMORY_LIMIT_MIB = 512
const USERS = 100_000
const RECORD_BYTES = 1_000
const RECORDS_PER_REQUEST = 1_000
const BASELINE_SECONDS = 15
const SLICE_SECONDS = 1

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    mib: { type: 'string' },
    keys: { type: 'string' },
    compact: { type: 'boolean', default: false },
    delayed: { type: 'string', default: '1000000' },
    scattered: { type: 'boolean' },
    days: { type: 'string', default: '28' },
  },
})
/** The lag keeps compactions from reading the topic. */
const config = options.compact ? { cleanup: 'compact', compactionLagMs: DAY_MS } : {}
const scratch = createScratchFolder('erasure-bench')
await using cleanup = new AsyncDisposableStack()
cleanup.defer(scratch.remove)

async function startBroker(name: string, flags: readonly string[]): Promise<BrokerProcess> {
  return cleanup.adopt(await BrokerProcess.start({ data: join(scratch.folder, name), flags }), (one) => one.kill())
}

function listFiles(folder: string): { path: string; inode: number; bytes: number }[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' }).flatMap((path) => {
    const stat = statSync(join(folder, path), { throwIfNoEntry: false })
    return stat?.isFile() === true ? { path, inode: stat.ino, bytes: stat.size } : []
  })
}

function readMemoryMib({ pid }: BrokerProcess, field: 'VmRSS' | 'VmHWM'): number {
  return Math.round(
    Number(new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) / 1024,
  )
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)
const mean = (numbers: readonly number[]): number => Math.round(sum(numbers) / numbers.length)
const toMib = (bytes: number): number => Math.round((10 * bytes) / MIB) / 10

/** Starts a broker whose topic `people` has this much data. */
async function startFilled(name: string, mib: number) {
  const broker = await startBroker(name, ['--memory-bytes', String(MEMORY_LIMIT_MIB * MIB)])
  const { topicId } = await broker.call<{ topicId: string }>('PUT', '/v1/topics/people', { partitions: 4, config })
  await broker.call('PUT', '/v1/topics/other', { partitions: 1 })
  const noise = crypto.getRandomValues(new Uint8Array(65_536)).toBase64()
  const total = Math.ceil((mib * MIB) / RECORD_BYTES / RECORDS_PER_REQUEST) * RECORDS_PER_REQUEST
  for (let first = 0; first < total; first += RECORDS_PER_REQUEST) {
    const records = Array.from({ length: RECORDS_PER_REQUEST }, (_, i) => {
      const at = Math.floor(Math.random() * (noise.length - RECORD_BYTES))
      return { key: `user-${(first + i) % USERS}`, value: noise.slice(at, at + RECORD_BYTES) }
    })
    await broker.call('POST', '/v1/topics/people/records', records)
  }
  return { broker, topicId, total }
}

/** Measures until every receipt has its counts. `reads` is all that the broker has read by then, in sizes of the topic. */
async function measureSearches(count: number) {
  const { broker, topicId } = await startFilled(`data-${count}`, Number(options.mib ?? 256))
  const path = '/v1/topics/people/erasures'
  // An open transaction delays the rewrites, so that only the searches read the topic.
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', { timeoutMs: 600_000 })
  for (let partition = 0; partition < 4; partition++)
    await broker.call('POST', `/v1/topics/people/partitions/${partition}/records?transaction=${transaction}`, [
      { key: 'other', value: 1 },
    ])
  const files = listFiles(join(scratch.folder, `data-${count}`))
  const topicBytes = sum(
    files.filter((one) => one.path.includes(topicId) && isSegmentPath(one.path)).map(({ bytes }) => bytes),
  )
  const readBytes = (): number => Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${broker.pid}/io`, 'utf8'))![1])
  const [startMs, bytesBefore] = [performance.now(), readBytes()]
  const request = async (_: unknown, i: number): Promise<void> => {
    // The others arrive during the first search, which is that of the request in a compacted topic.
    if (i > 0) await Bun.sleep(options.compact ? 100 : 1_100)
    await broker.call('POST', path, { keys: [`user-${i}`] })
  }
  await Promise.all(Array.from({ length: count }, request))
  const isSearching = async (): Promise<boolean> =>
    (await broker.call<{ erasures: ErasureView[] }>('GET', `${path}?limit=${count}`)).erasures.some(
      ({ counts }) => counts.records === 0,
    )
  while (await isSearching()) await Bun.sleep(200)
  const seconds = Math.round((performance.now() - startMs) / 100) / 10
  const reads = Math.round((10 * (readBytes() - bytesBefore)) / topicBytes) / 10
  const peakMib = readMemoryMib(broker, 'VmHWM')
  await broker.kill()
  return { erasures: count, seconds, reads, peakMib }
}

async function measureMany(): Promise<void> {
  const [one, many] = [await measureSearches(1), await measureSearches(Number(options.keys ?? 100))]
  console.table([one, many])
  console.log({ timeRatio: many.seconds / one.seconds, memoryRatio: many.peakMib / one.peakMib })
}

async function measurePass(): Promise<void> {
  const { broker, topicId, total } = await startFilled('data', Number(options.mib ?? 2_048))
  const count = Number(options.keys ?? 1_000)
  const keys = Array.from({ length: count }, (_, i) => `user-${Math.floor((i * USERS) / count)}`)
  const path = '/v1/topics/people/erasures'
  const listSegments = () =>
    listFiles(join(scratch.folder, 'data')).filter((one) => one.path.includes(topicId) && isSegmentPath(one.path))

  const body = JSON.stringify({ value: 'x'.repeat(100) })
  const requests = [encodeHttpRequest('POST', '/v1/topics/other/records', body, { 'content-type': 'application/json' })]
  const load = await LoadGenerator.open({ port: broker.port, connections: 16, requests })
  cleanup.defer(() => load.close())
  const measureRate = async (seconds: number): Promise<number> => {
    const sample = await load.measure(seconds)
    return Math.round(sample.requests / sample.seconds)
  }
  await measureRate(BASELINE_SECONDS)
  const before = await measureRate(BASELINE_SECONDS)
  const residentBeforeMib = readMemoryMib(broker, 'VmRSS')

  const segments = listSegments()
  const inodes = new Map(segments.map((one) => [one.path, [one.inode]]))
  const startMs = performance.now()
  let receipt = await broker.call<ErasureView>('POST', path, { keys })
  const slices: { rate: number; isSearching: boolean; isRewriting: boolean }[] = []
  while (receipt.state === 'pending') {
    const isSearching = receipt.counts.records === 0
    const rate = await measureRate(SLICE_SECONDS)
    let isRewriting = listFiles(join(scratch.folder, 'data')).some(
      (one) => one.path.includes(topicId) && one.path.includes('compact'),
    )
    for (const { path: name, inode } of listSegments()) {
      const known = inodes.get(name)
      if (known === undefined || known.at(-1) === inode) continue
      known.push(inode)
      isRewriting = true
    }
    slices.push({ rate, isSearching, isRewriting })
    ;[receipt] = (await broker.call<{ erasures: ErasureView[] }>('GET', path)).erasures
  }
  const seconds = Math.round((performance.now() - startMs) / 1_000)
  const peakMib = readMemoryMib(broker, 'VmHWM')
  const after = await measureRate(BASELINE_SECONDS)
  const left = await broker.call<ErasurePreviewView>('POST', `${path}?dryRun=true`, { keys })
  const phaseOf = (rates: number[]) => ({
    seconds: rates.length * SLICE_SECONDS,
    writesPerS: mean(rates),
    ofBefore: Math.round((100 * mean(rates)) / before) / 100,
  })
  console.table({
    before: { seconds: BASELINE_SECONDS, writesPerS: before, ofBefore: 1 },
    search: phaseOf(slices.filter((one) => one.isSearching).map(({ rate }) => rate)),
    rewrite: phaseOf(slices.filter((one) => one.isRewriting).map(({ rate }) => rate)),
    'whole erasure': phaseOf(slices.map(({ rate }) => rate)),
    after: { ...phaseOf([after]), seconds: BASELINE_SECONDS },
  })
  console.log({
    topicMib: toMib(sum(segments.map(({ bytes }) => bytes))),
    records: total,
    keys: receipt.keyCount,
    erased: receipt.counts.records,
    left: left.counts.records,
    seconds,
    rewritesPerSegmentMax: Math.max(...Array.from(inodes.values(), ({ length }) => length - 1)),
    residentBeforeMib,
    peakMib,
    memoryLimitMib: MEMORY_LIMIT_MIB,
  })
}

/**
 * A backup copies again only the files that a compaction has changed. With `--scattered`, the records are due at random
 * times of a year, which changes every file. Otherwise, only each day's further records are delivered.
 */
function measureBackups(): void {
  const [delayed, days] = [options.delayed, options.days].map(Number)
  const rig = new FrontEndRig().start()
  const random = new SimRandom(1, 'tool')
  const location = new MemoryBackupFiles()
  const schedule = (count: number, drawDelayMs: () => number): void => {
    for (let first = 0; first < count; first += RECORDS_PER_REQUEST) {
      const length = Math.min(RECORDS_PER_REQUEST, count - first)
      const records = Array.from({ length }, () => ({
        value: crypto.getRandomValues(new Uint8Array(75)).toBase64(),
        delayMs: drawDelayMs(),
      }))
      const reply = rig.http('POST', 'topics/reminders/records', records)
      if (!reply.ok) throw new Error(reply.detail)
    }
  }
  schedule(delayed, () => (options.scattered ? random.int(1, 365 * 24) * HOUR_MS : 365 * DAY_MS))
  const rows = Array.from({ length: days + 1 }, (_, day) => {
    if (day > 0) rig.restart(DAY_MS)
    schedule(Math.ceil(delayed / 1_000), () => 1_000)
    rig.pass(120_000)
    const cluster = connectTool((_, run) => run(rig.broker), rig.clock)
    const backup = new BackupRun(createToolContext(location, rig.clock, random, []), cluster)
    const { copiedBytes } = rig.run(backup.run(7 * DAY_MS))
    return {
      day,
      copiedMib: toMib(copiedBytes),
      storedMib: toMib(sum(Array.from(location.files.values(), ({ length }) => length))),
    }
  })
  console.table(rows)
}

if (positionals[0] === 'pass') await measurePass()
else if (positionals[0] === 'many') await measureMany()
else if (positionals[0] === 'backups') measureBackups()
else throw new Error('name a benchmark: pass, many or backups')
