// Reads a backup and checks every byte against the checksums in its manifest. It needs no broker.

import type { TopicPartitionId } from '../../../cluster/metadata/index.ts'
import { forEachConcurrently } from './concurrency.ts'
import { BackupError, type BackupFiles, type BackupToolContext } from './context.ts'
import {
  findPoint,
  isPointDropped,
  readManifest,
  readNewestPoint,
  readPoint,
  readPointFile,
  readPoints,
  statedKeepMs,
} from './history.ts'
import {
  type DataFile,
  dataFileName,
  type Manifest,
  BACKUP_MANIFEST_FILE_NAME,
  type PartitionBackupManifest,
  manifestCopyName,
  type Point,
} from './manifest.ts'
import { readProgress } from './progress.ts'
import { type BackupSummary, countRecords, summarizeBackup, totalFileBytes, userTopicIds } from './summary.ts'

/** Reads the newest manifest. Throws `BackupError` if the location has no complete backup. */
export async function openBackup(context: BackupToolContext): Promise<Manifest> {
  const { location } = context.files
  const { newest: manifest } = await readNewestPoint(context)
  if (manifest === 'corrupt') throw new BackupError(`${BACKUP_MANIFEST_FILE_NAME} in ${location} is corrupt`, 'damaged')
  const progress = await readProgress(context)
  if (manifest === 'missing') {
    if (progress === 'missing')
      throw new BackupError(`${location} has no backup: ${BACKUP_MANIFEST_FILE_NAME} does not exist`)
    throw new BackupError(
      `the backup in ${location} is incomplete, because it was interrupted or is still running`,
      'damaged',
    )
  }
  if (typeof progress !== 'string' && (progress.previousId === undefined || progress.previousId === manifest.id)) {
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
  const point = findPoint(context, newest, wanted)
  const manifest = await readPoint(context, newest, point)
  if (typeof manifest === 'string') throw await unreadablePointError(context, point, manifest)
  return manifest
}

/** Reads a data file. Returns a description of the problem if the file is missing or corrupt. */
export async function readDataFile(
  { files, codec }: BackupToolContext,
  copy: TopicPartitionId,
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
 * is missing or corrupt. Throws `BackupError` if a later backup has dropped the point and deleted its files.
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
  if (damaged.length > 0 && (await isPointDropped(context, manifest))) throw droppedPointError(context, manifest)
  return { ...summarizeBackup(context, manifest, records), damaged: damaged.sort() }
}

/** Verifies every point, and reads a shared file only once. The summary describes the newest point. */
export async function verifyAllPoints(
  context: BackupToolContext,
  newest: Manifest,
): Promise<BackupSummary & { readonly damaged: readonly string[]; readonly points: number }> {
  const summary = await verifyBackup(context, newest)
  const damaged = [...summary.damaged, ...(await verifyNewestDocuments(context, newest))]
  const verified = new Set(newest.partitions.flatMap(({ files }) => files.map(({ id }) => id)))
  let points = 0
  try {
    for await (const manifest of readPoints(context, newest)) {
      damaged.push(...(typeof manifest === 'string' ? [manifest] : await verifyOtherFiles(context, manifest, verified)))
      points++
    }
  } catch (error) {
    // The remaining points are older, so they have been dropped too.
    if (!(error instanceof BackupError && error.code === 'point-dropped')) throw error
  }
  return { ...summary, damaged, points }
}

/** Verifies the files of a point whose ids are not in `verified`, and adds their ids to it. */
async function verifyOtherFiles(
  context: BackupToolContext,
  manifest: Manifest,
  verified: Set<string>,
): Promise<string[]> {
  const partitions = manifest.partitions.map((copy) => ({
    ...copy,
    files: copy.files.filter(({ id }) => !verified.has(id)),
  }))
  for (const { id } of partitions.flatMap(({ files }) => files)) verified.add(id)
  const { damaged } = await verifyBackup(context, { ...manifest, partitions })
  return damaged.map((line) => `${line}, last used by point ${manifest.id}`)
}

/** In a history, several files describe the newest point, and reading the point has needed only one of them. */
async function verifyNewestDocuments(context: BackupToolContext, newest: Manifest): Promise<string[]> {
  if (newest.history === undefined || statedKeepMs(newest) === 0) return []
  const progress = await readProgress(context)
  // The first run is still writing these files.
  if (typeof progress !== 'string' && progress.id === newest.id && progress.previousId === null) return []
  const point = await readPointFile(context, newest, newest)
  const copy = newest.index === undefined ? newest : await readManifest(context, manifestCopyName(newest))
  const main = await readManifest(context)
  if (typeof main !== 'string' && main.id !== newest.id) return []
  return [
    ...(typeof main === 'string' ? [`${BACKUP_MANIFEST_FILE_NAME} is ${main}`] : []),
    ...(typeof copy === 'string' ? [`${manifestCopyName(newest)} is ${copy}`] : []),
    ...(typeof point === 'string' ? [point] : []),
  ]
}

/** Returns the error for a file of a point that is missing or corrupt. */
export async function unreadablePointError(
  context: BackupToolContext,
  point: Point,
  problem: string,
): Promise<BackupError> {
  return (await isPointDropped(context, point))
    ? droppedPointError(context, point)
    : damagedBackupError(context.files, [problem])
}

function droppedPointError({ files }: BackupToolContext, { id }: Point): BackupError {
  return new BackupError(
    `a later backup to ${files.location} dropped point ${id} while this command was reading it. Start again with a ` +
      'newer point. To prevent this, pause the backups or give them a longer --keep',
    'point-dropped',
  )
}

export function damagedBackupError({ location }: BackupFiles, damaged: readonly string[]): BackupError {
  const list = damaged.length === 1 ? ` ${damaged[0]}` : `\n  ${damaged.join('\n  ')}`
  return new BackupError(`the backup in ${location} is damaged:${list}`, 'damaged')
}
