// Reads a backup and checks every byte against the checksums in its manifest. It needs no broker.

import { forEachConcurrently } from './concurrency.ts'
import { BackupError, type BackupFiles, type BackupToolContext } from './context.ts'
import { findPoint, pointsOf, readNewestPoint, readPoint, readPointFile } from './history.ts'
import {
  type DataFile,
  dataFileName,
  dataFileSizes,
  type Manifest,
  BACKUP_MANIFEST_FILE_NAME,
  type PartitionBackupManifest,
  readManifest,
  readBackupProgress,
} from './manifest.ts'
import { type BackupSummary, countRecords, summarizeBackup, totalFileBytes, userTopicIds } from './summary.ts'

/** Reads the newest manifest. Throws `BackupError` if the location has no complete backup. */
export async function openBackup(context: BackupToolContext): Promise<Manifest> {
  const { location } = context.files
  const manifest = await readNewestPoint(context)
  if (manifest === 'corrupt') throw new BackupError(`${BACKUP_MANIFEST_FILE_NAME} in ${location} is corrupt`, 'damaged')
  const hasUnfinishedRun = (await readBackupProgress(context)) !== 'missing'
  if (manifest === 'missing') {
    if (!hasUnfinishedRun)
      throw new BackupError(`${location} has no backup: ${BACKUP_MANIFEST_FILE_NAME} does not exist`)
    throw new BackupError(
      `the backup in ${location} is incomplete, because it was interrupted or is still running`,
      'damaged',
    )
  }
  if (hasUnfinishedRun) {
    context.warn(
      `a later backup to ${location} has not finished. Using the last complete backup, ` +
        `created at ${context.formatTime(manifest.createdAt)}`,
    )
  }
  return manifest
}

/** Reads the manifest of the point with an id or for a time. Without `wanted`, returns the newest. */
export async function openPoint(
  context: BackupToolContext,
  newest: Manifest,
  wanted: string | number = newest.id,
): Promise<Manifest> {
  const manifest = await readPoint(context, newest, findPoint(context, newest, wanted))
  if (typeof manifest === 'string') throw damagedBackupError(context.files, [manifest])
  return manifest
}

/** Reads a data file. Returns a description of the problem if the file is missing or corrupt. */
export async function readDataFile(
  { files, codec }: BackupToolContext,
  copy: PartitionBackupManifest,
  file: DataFile,
): Promise<Uint8Array | string> {
  const name = dataFileName(copy, file)
  // Read one extra byte to detect a file that is too long.
  const bytes = await files.read(name, 0, file.bytes + 1)
  if (bytes === null) return `${name} is missing`
  return bytes.length === file.bytes && codec.crc32(bytes) === file.crc32 ? bytes : `${name} is corrupt`
}

/**
 * Reads all data files, and passes the intact ones to `visit`. The result's `damaged` has one line for each file that
 * is missing or corrupt.
 */
export async function verifyBackup(
  context: BackupToolContext,
  manifest: Manifest,
  visit: (copy: PartitionBackupManifest, bytes: Uint8Array) => void = () => {},
): Promise<BackupSummary & { readonly damaged: readonly string[] }> {
  const counted = userTopicIds(manifest)
  let records = 0
  const names = new Map(manifest.topics.map(({ id, name }) => [id, name]))
  const files = manifest.partitions.flatMap((copy) => copy.files.map((file) => ({ copy, file })))
  const progress = context.startTransfer('Verifying', totalFileBytes(manifest))
  const damaged: string[] = []
  await forEachConcurrently(files, async ({ copy, file }) => {
    const result = await readDataFile(context, copy, file)
    progress.add(file.bytes)
    if (counted.has(copy.topicId))
      records += typeof result === 'string' ? file.records : countRecords(result, copy.startOffset, context.codec)
    if (typeof result !== 'string') return visit(copy, result)
    const offsets = `offsets ${file.offset} to ${file.endOffset - 1}`
    damaged.push(`${result} (topic "${names.get(copy.topicId)}", partition ${copy.partition}, ${offsets})`)
  }).finally(() => progress.end())
  return { ...summarizeBackup(context, manifest, records), damaged: damaged.sort() }
}

/** Verifies every point, and reads a shared file only once. The summary describes the newest point. */
export async function verifyAllPoints(
  context: BackupToolContext,
  newest: Manifest,
): Promise<BackupSummary & { readonly damaged: readonly string[]; readonly points: number }> {
  const summary = await verifyBackup(context, newest)
  const damaged = [...summary.damaged]
  const main = await readManifest(context)
  if (typeof main === 'string') damaged.push(`${BACKUP_MANIFEST_FILE_NAME} is ${main}`)
  const verified = new Set(dataFileSizes(newest.partitions).keys())
  for (const point of newest.history === undefined ? [] : pointsOf(newest)) {
    const manifest = await readPointFile(context, point)
    if (typeof manifest === 'string') {
      damaged.push(manifest)
      continue
    }
    const partitions = manifest.partitions.map((copy) => ({
      ...copy,
      files: copy.files.filter((file) => !verified.has(dataFileName(copy, file))),
    }))
    for (const name of dataFileSizes(partitions).keys()) verified.add(name)
    for (const line of (await verifyBackup(context, { ...manifest, partitions })).damaged)
      damaged.push(`${line}, last used by point ${point.id}`)
  }
  return { ...summary, damaged, points: pointsOf(newest).length }
}

export function damagedBackupError({ location }: BackupFiles, damaged: readonly string[]): BackupError {
  const list = damaged.length === 1 ? ` ${damaged[0]}` : `\n  ${damaged.join('\n  ')}`
  return new BackupError(`the backup in ${location} is damaged:${list}`, 'damaged')
}
