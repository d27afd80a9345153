// Benchmarks log compaction: `bun test/bench/compaction-bench.ts [folder]`. Fills a 100 MB log, then compacts it with
// and without a concurrent writer that waits for each append. Also reports the longest event-loop tick.

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Log, type LogConfig, type LogContext } from '../../src/core/storage/log/index.ts'
import { type BatchCompression, writeLeaderAssignedFields } from '../../src/core/storage/record/index.ts'
import { GroupCommit } from '../../src/core/storage/volume/index.ts'
import { systemClock, bunCodec, FileSystemDisk } from '../../src/edge/host/index.ts'
import { buildKeyedBatch } from '../core/storage/log/keyed-log-model.ts'
import { noopMeter } from '../core/storage/log/log-rig.ts'

const MB = 1e6
const LOG_BYTES = 100 * MB
const CONFIG: LogConfig = {
  segmentBytes: 16 * MB,
  segmentMs: -1,
  retentionMs: -1,
  retentionBytes: -1,
  cleanup: 'compact',
  deleteRetentionMs: 1_000,
  flush: 'group',
}
const root = mkdtempSync(join(process.argv[2] ?? tmpdir(), 'naru-compaction-bench-'))

class LogWriter {
  log!: Log
  #waiting: { end: number; resolve: () => void }[] = []

  async open(folder: string): Promise<this> {
    const halt = (why: string, error: unknown): void => {
      throw new Error(why, { cause: error })
    }
    const disk = new FileSystemDisk(root)
    const events = { info: () => {}, warn: () => {}, error: () => {} }
    const commits = new GroupCommit(disk, systemClock, noopMeter, halt)
    const world: LogContext = { disk, codec: bunCodec, clock: systemClock, events, commits }
    this.log = await Log.open(folder, CONFIG, world, this)
    return this
  }

  append(batch: Uint8Array): Promise<void> {
    writeLeaderAssignedFields(batch, 0, this.log.endOffset, Date.now(), 0)
    this.log.append(batch)
    const end = this.log.endOffset
    return new Promise((resolve) => this.#waiting.push({ end, resolve }))
  }

  onDurable(end: number): void {
    while (this.#waiting.length > 0 && this.#waiting[0].end <= end) this.#waiting.shift()!.resolve()
  }

  onRefused(): void {
    throw new Error('no space')
  }
}

interface CompactionCase {
  name: string
  recordsPerBatch: number
  valueBytes: number
  keys: number
  keyPrefix: string
  compression: BatchCompression
}

let serial = 0

function buildBatch({ recordsPerBatch, valueBytes, keys, keyPrefix, compression }: CompactionCase): Uint8Array {
  const records = Array.from({ length: recordsPerBatch }, () => {
    const number = Math.imul(serial++, 0x9e37_79b1) >>> 0
    return { key: `${keyPrefix}${number % keys}`, value: `${number} `.repeat(valueBytes / 11) }
  })
  return buildKeyedBatch({ records, compression }, Date.now())
}

/**
 * Returns the longest event-loop tick until `done` resolves. It is measured in this thread's CPU time, so other
 * processes do not affect it.
 */
async function measureLongestTick(done: Promise<unknown>): Promise<number> {
  let isDone = false
  void done.then(() => (isDone = true))
  let longestMs = 0
  let lastMs = threadCpuMs()
  while (!isDone) {
    await new Promise<void>((resolve) => setImmediate(resolve))
    const nowMs = threadCpuMs()
    longestMs = Math.max(longestMs, nowMs - lastMs)
    lastMs = nowMs
  }
  return longestMs
}

function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

async function appendWhile(client: LogWriter, one: CompactionCase, done: Promise<unknown>): Promise<number[]> {
  let isDone = false
  void done.then(() => (isDone = true))
  const ms: number[] = []
  while (!isDone) {
    const startedMs = performance.now()
    await client.append(buildBatch({ ...one, recordsPerBatch: 1 }))
    ms.push(performance.now() - startedMs)
    await Bun.sleep(1)
  }
  return ms.sort((a, b) => a - b)
}

async function measure(one: CompactionCase): Promise<void> {
  const client = await new LogWriter().open(one.name.replaceAll(/[^a-z0-9]/g, '-'))
  for (let bytes = 0; bytes < LOG_BYTES;) {
    const pending: Promise<void>[] = []
    for (let i = 0; i < 100 && bytes < LOG_BYTES; i++) {
      const batch = buildBatch(one)
      bytes += batch.length
      pending.push(client.append(batch))
    }
    await Promise.all(pending)
  }
  const { log } = client
  const before = log.bytes
  const startedMs = performance.now()
  const cpu = process.cpuUsage()
  const running = log.compactor.run({ upTo: log.durableEnd, identityMs: 1_000 })
  const longestMs = await measureLongestTick(running)
  const ms = performance.now() - startedMs
  const { user, system } = process.cpuUsage(cpu)
  const rate = (before / MB / ms) * 1000
  console.log(
    `${one.name.padEnd(42)} ${(await running)!} ${rate.toFixed(0).padStart(5)} MB/s  ${ms.toFixed(0).padStart(6)} ms ` +
      `(${((user + system) / 1000).toFixed(0)} ms CPU)  longest tick ${longestMs.toFixed(1)} ms  ` +
      `${(before / MB).toFixed(0)} → ${(log.bytes / MB).toFixed(1)} MB`,
  )
  for (let i = 0; i < 400; i++) await client.append(buildBatch({ ...one, recordsPerBatch: 100 }))
  const quiet = await appendWhile(client, one, Bun.sleep(1_000))
  const again = log.compactor.run({ upTo: log.durableEnd, identityMs: 1_000 })
  const beside = await appendWhile(client, one, again)
  const at = (list: number[], share: number): string => (list[Math.floor((list.length - 1) * share)] ?? 0).toFixed(2)
  console.log(
    `  append and sync without compaction: median ${at(quiet, 0.5)} p99 ${at(quiet, 0.99)} ms; during compaction: ` +
      `median ${at(beside, 0.5)} p99 ${at(beside, 0.99)} max ${at(beside, 1)} ms (${beside.length} appends)`,
  )
  await log.close()
}

const base: CompactionCase = {
  name: '',
  recordsPerBatch: 100,
  valueBytes: 100,
  keys: 100_000,
  keyPrefix: 'user-',
  compression: 'none',
}
try {
  await measure({ ...base, name: '100 B, 100 per batch, 100 000 keys' })
  await measure({ ...base, name: '100 B, 100 per batch, long keys', keyPrefix: 'a key of more than fifteen bytes ' })
  await measure({ ...base, name: '100 B, 100 per batch, 2 000 000 keys', keys: 2_000_000 })
  await measure({ ...base, name: '100 B, 1 per batch', recordsPerBatch: 1 })
  await measure({ ...base, name: '1 KB, 100 per batch', valueBytes: 1_000 })
  await measure({ ...base, name: '100 B, 100 per batch, zstd', compression: 'zstd' })
  await measure({ ...base, name: '100 B, 5 000 per batch, gzip', compression: 'gzip', recordsPerBatch: 5_000 })
} finally {
  rmSync(root, { recursive: true, force: true })
}
