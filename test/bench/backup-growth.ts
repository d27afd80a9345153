// Measures the peak memory and the S3 listings of one backup run after a week and after 90 days of five-minute runs with
// `--keep 7d`. Each run has added a record to each of 12 partitions. The earlier runs are replayed in memory.
//
//   bun test/bench/backup-growth.ts [--days 90] [--unmerged]
//
// `--unmerged` instead measures the first run on the location that version 0.7.0 leaves after the longer period.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BACKUP_MANIFEST_FILE_NAME, BackupRun, openBackup } from '../../src/core/services/backup/index.ts'
import { describeDataFile } from '../../src/core/services/backup/tool/data-file.ts'
import { encodeManifest } from '../../src/core/services/backup/tool/documents.ts'
import { indexedFileNames } from '../../src/core/services/backup/tool/file-index.ts'
import { FileMerger } from '../../src/core/services/backup/tool/file-merger.ts'
import {
  type DataFile,
  dataFileName,
  type Manifest,
  type Point,
  pointFileName,
  randomId,
} from '../../src/core/services/backup/tool/manifest.ts'
import { batchBytesOf, hashSlotOfKey, HashSlotToPartitionTable } from '../../src/core/storage/record/index.ts'
import { HttpBackupCluster } from '../../src/edge/cli/backup/http-cluster.ts'
import { systemClock } from '../../src/edge/host/index.ts'
import { STRICT_BUCKET, StrictS3 } from '../e2e/backup/strict-s3.ts'
import { createToolContext, MemoryBackupFiles } from '../sim/cluster/backup/tool.ts'
import { SimRandom } from '../sim/random.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const PARTITIONS = 12
const INTERVAL_MS = 300_000
const RUNS_PER_DAY = 288
const KEPT_RUNS = 7 * RUNS_PER_DAY
const ROUNDS = 3

const { values: options } = parseArgs({
  options: { days: { type: 'string', default: '90' }, unmerged: { type: 'boolean' } },
})
const random = new SimRandom(1, 'tool')
const scratch = createScratchFolder('backup-growth')
const keyFile = join(scratch.folder, 's3.key')
writeFileSync(keyFile, 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n', { mode: 0o600 })
const source = await BrokerProcess.start({ data: join(scratch.folder, 'source') })
let producedRuns = 0

/** Gives each partition one batch for each run. */
async function produceUntil(runs: number): Promise<void> {
  const slots = new HashSlotToPartitionTable(Array.from({ length: PARTITIONS }, (_, i) => i))
  const candidates = Array.from({ length: 1_000 }, (_, i) => `k${i}`)
  const byPartition = Map.groupBy(candidates, (key) =>
    slots.partitionOf(hashSlotOfKey(Buffer.from(key), 0, key.length)),
  )
  const keys = Array.from(byPartition.values(), ([key]) => key)
  for (; producedRuns < runs; producedRuns++) {
    const records = keys.map((key) => ({ key, value: producedRuns }))
    await source.call('POST', '/v1/topics/t/records', records)
  }
}

/** Returns a manifest of the source, and the batches of each partition. */
async function readSource(): Promise<{ template: Manifest; batches: Uint8Array[][] }> {
  const store = new MemoryBackupFiles()
  const tool = createToolContext(store, systemClock, random)
  await new BackupRun(tool, new HttpBackupCluster({ server: source.url })).run()
  const { index: _, ...template } = await openBackup(tool)
  const batches = template.partitions.map((copy) => {
    const list: Uint8Array[] = []
    for (const bytes of copy.files.map((file) => store.files.get(dataFileName(copy, file))!))
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at))
        list.push(bytes.subarray(at, at + batchBytesOf(bytes, at)))
    return list
  })
  return { template, batches }
}

/** Returns the files that this many runs leave. To save time, only the last one builds the index and deletes files. */
async function replayRuns(runs: number, merges: boolean): Promise<[string, Uint8Array][]> {
  const { template, batches } = await readSource()
  const store = new MemoryBackupFiles()
  const tool = createToolContext(store, systemClock, random)
  const uses = batches.map(() => new Map<DataFile, { first: number; last?: number; file: DataFile }>())
  const points: Point[] = []
  let lists = batches.map((): DataFile[] => [])
  let point = template
  for (let sequence = 1; sequence <= runs; sequence++) {
    for (const [i, copy] of template.partitions.entries()) {
      const file = describeDataFile(tool, batches[i][sequence - 1], { isStable: true, compactedOffset: 0 })
      store.files.set(dataFileName(copy, file), batches[i][sequence - 1])
      lists[i].push(file)
      uses[i].set(file, { first: sequence, file })
    }
    const partitions = template.partitions.map((copy, i) => ({ ...copy, endOffset: sequence, files: lists[i] }))
    const createdAt = template.createdAt - (runs + 1 - sequence) * INTERVAL_MS
    point = { ...template, id: randomId(random), previousId: point.id, createdAt, sequence, partitions }
    if (merges) {
      point = await new FileMerger(tool).run(point)
      lists = point.partitions.map(({ files }, i) => {
        if (files.length === lists[i].length) return lists[i]
        for (const file of new Set(lists[i]).difference(new Set(files))) uses[i].get(file)!.last = sequence - 1
        for (const file of files) uses[i].getOrInsert(file, { first: sequence, file })
        return [...files]
      })
    }
    if (sequence < runs - KEPT_RUNS) continue
    points.unshift({ id: point.id, createdAt })
    store.files.set(pointFileName(point), encodeManifest(tool.codec, point))
  }
  const index = point.partitions.map(({ topicId, partition }, i) => {
    const kept = [...uses[i].values()].filter(({ first, last = runs }) => last >= Math.max(first, runs - KEPT_RUNS))
    return { topicId, partition, entries: kept.sort((a, b) => a.file.offset - b.file.offset) }
  })
  const history = { keepMs: KEPT_RUNS * INTERVAL_MS, earlier: points.slice(1) }
  store.files.set(BACKUP_MANIFEST_FILE_NAME, encodeManifest(tool.codec, { ...point, index, history }))
  const needed = indexedFileNames(index)
  return [...store.files]
    .filter(([name]) => !name.startsWith('batches/') || needed.has(name))
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

function serveFiles(files: readonly [string, Uint8Array][]): StrictS3 {
  const s3 = new StrictS3()
  for (const [name, bytes] of files) s3.objects.set(name, bytes.slice())
  return s3
}

/** Runs a backup, and returns its peak memory in MiB. The peak in `resourceUsage` can be that of this process. */
async function runBackup(s3: StrictS3): Promise<number> {
  const location = [`s3://${STRICT_BUCKET}`, '--s3-endpoint', s3.endpoint, '--s3-key-file', keyFile]
  const child = Bun.spawn([binaryPath(), 'backup', 'create', ...location, '--server', source.url], { stdout: 'ignore' })
  let peakKib = 0
  while (child.exitCode === null && child.signalCode === null) {
    await Bun.sleep(5)
    const status = await Bun.file(`/proc/${child.pid}/status`).text().catch(String)
    peakKib = Number(/VmHWM:\s+(\d+)/.exec(status)?.[1] ?? peakKib)
  }
  if (child.exitCode !== 0) throw new Error(`naru backup create exited with ${child.exitCode}`)
  return Math.round(peakKib / 1024)
}

async function measure(days: number, merges: boolean, rounds = ROUNDS): Promise<void> {
  await produceUntil(days * RUNS_PER_DAY + 1)
  const files = await replayRuns(days * RUNS_PER_DAY, merges)
  const peaksMib: number[] = []
  for (let round = 1; round <= rounds; round++) {
    using s3 = serveFiles(files)
    const startMs = performance.now()
    peaksMib.push(await runBackup(s3))
    const seconds = Math.round((performance.now() - startMs) / 1_000)
    if (round === rounds)
      console.log(JSON.stringify({ days, merges, files: files.length, listings: s3.listings, peaksMib, seconds }))
  }
}

try {
  await source.call('PUT', '/v1/topics/t', { partitions: PARTITIONS, config: { flush: 'os', retentionMs: -1 } })
  if (options.unmerged) await measure(Number(options.days), false, 1)
  else for (const days of [7, Number(options.days)]) await measure(days, true)
} finally {
  await source.kill()
  scratch.remove()
}
