// Counts the bytes that a week of five-minute backups transfers and stores. The executable makes the last run and the
// restores, through an S3 server that counts their bytes.

import { afterAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  BACKUP_MANIFEST_FILE_NAME,
  type BackupCluster,
  BackupRun,
  type BackupToolContext,
  openBackup,
} from '../../src/core/services/backup/index.ts'
import { encodeManifest } from '../../src/core/services/backup/tool/documents.ts'
import { addPoint } from '../../src/core/services/backup/tool/file-index.ts'
import { pointsOf } from '../../src/core/services/backup/tool/history.ts'
import {
  type Manifest,
  type PartitionBackupManifest,
  pointFileName,
  randomId,
} from '../../src/core/services/backup/tool/manifest.ts'
import { PartitionCopier } from '../../src/core/services/backup/tool/partition-copier.ts'
import { HttpBackupCluster } from '../../src/edge/cli/backup/http-cluster.ts'
import { systemClock } from '../../src/edge/host/index.ts'
import { STRICT_BUCKET, StrictS3 } from '../e2e/backup/strict-s3.ts'
import { backupJson, readTopic } from '../e2e/backup/support.ts'
import { createToolContext, MemoryBackupFiles } from '../sim/cluster/backup/tool.ts'
import { SimRandom } from '../sim/random.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const POINTS = Number(process.env['NARU_BACKUP_POINTS'] ?? 2_016)
const PARTITIONS = 12
const WEEK_MS = 7 * 86_400_000
const MB = 1e6

const scratch = createScratchFolder('backup-history')
const brokers: BrokerProcess[] = []

afterAll(async () => {
  await Promise.all(brokers.map((broker) => broker.kill()))
  scratch.remove()
})

async function startBroker(): Promise<BrokerProcess> {
  brokers.push(await BrokerProcess.start({ data: join(scratch.folder, `${brokers.length}`) }))
  return brokers.at(-1)!
}

const buffers: Uint8Array[] = []

/** Writes the data files and the point that a run would write. To save time, the manifest stays in memory. */
async function appendPoint(tool: BackupToolContext, cluster: BackupCluster, previous: Manifest): Promise<Manifest> {
  const id = randomId(tool.random)
  const { createdAt, topics } = await cluster.takeCut(id)
  const partitions: PartitionBackupManifest[] = []
  const copying = previous.partitions.map(({ topicId, partition, endOffset, files }) =>
    new PartitionCopier(
      {
        ...tool,
        cluster,
        runId: id,
        storedFiles: new Map(),
        progress: tool.startTransfer('', 0),
        buffers,
        writeFile: (name, bytes) => tool.files.put(name, bytes),
        onCopied: async (copy) =>
          void (partitions[partition] = { ...copy, startOffset: 0, files: files.concat(copy.files) }),
      },
      { ...topics[0].partitions[partition], topicId, topic: 't', isCompacted: false, startOffset: endOffset },
    ).copy(undefined, () => {}),
  )
  await Promise.all(copying)
  await cluster.updateLease(id, true)
  const { index, history: _, ...unchanged } = previous
  const point = { ...unchanged, id, previousId: previous.id, createdAt, sequence: previous.sequence! + 1, partitions }
  await tool.files.put(pointFileName(point), encodeManifest(tool.codec, point))
  return {
    ...point,
    index: addPoint(index!, point.sequence, partitions),
    history: { keepMs: WEEK_MS, earlier: pointsOf(previous) },
  }
}

test(`the last of ${POINTS} runs transfers under 5 MB of metadata, and the location stores under 100 MB`, async () => {
  const source = await startBroker()
  await source.call('PUT', '/v1/topics/t', { partitions: PARTITIONS, config: { flush: 'os' } })
  const random = new SimRandom(1, 'tool')
  const produce = () =>
    Promise.all(
      Array.from({ length: PARTITIONS }, (_, partition) => {
        const records = Array.from({ length: random.pick([1, 2, 3, 5]) }, () => ({
          value: 'x'.repeat(random.pick([7, 40, 130, 300])),
        }))
        return source.call('POST', `/v1/topics/t/partitions/${partition}/records`, records)
      }),
    )
  const files = new MemoryBackupFiles()
  const tool = createToolContext(files, systemClock, random)
  const cluster = new HttpBackupCluster({ server: source.url })
  await produce()
  const first = await new BackupRun(tool, cluster).run(WEEK_MS)
  const firstRecords = await readTopic(source, 't')
  let manifest = await openBackup(tool)
  for (let point = 2; point < POINTS; point++) {
    await produce()
    manifest = await appendPoint(tool, cluster, manifest)
  }
  await files.put(BACKUP_MANIFEST_FILE_NAME, encodeManifest(tool.codec, manifest))

  using s3 = new StrictS3()
  for (const [name, bytes] of files.files) s3.objects.set(name, bytes.slice())
  const keyFile = join(scratch.folder, 's3.key')
  writeFileSync(keyFile, 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n', { mode: 0o600 })
  const location = [`s3://${STRICT_BUCKET}`, '--s3-endpoint', s3.endpoint, '--s3-key-file', keyFile]
  await produce()
  const last = await backupJson('create', ...location, '--server', source.url)
  const transferredMb = (s3.objectBytes - last.copiedBytes) / MB
  const metadata = [...s3.objects].filter(([name]) => !name.startsWith('batches/'))
  const storedMb = metadata.reduce((sum, [, { length }]) => sum + length, 0) / MB
  console.log(JSON.stringify({ transferredMb, storedMb }))
  expect(last).toMatchObject({ points: POINTS, files: POINTS * PARTITIONS })
  expect(transferredMb).toBeLessThan(5)
  expect(storedMb).toBeLessThan(100)

  for (const [flags, records] of [
    [['--point', first.id], firstRecords],
    [[], await readTopic(source, 't')],
  ] as const) {
    const target = await startBroker()
    await backupJson('restore', ...location, '--server', target.url, ...flags)
    expect(await readTopic(target, 't')).toEqual(records)
  }
}, 1_800_000)
