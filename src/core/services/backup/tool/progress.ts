// The progress file lets the next run continue an unfinished one. The run that wrote it last owns the location, and any
// other run stops when it notices that. The file lists only what differs from the point that the run builds on.

import { BackupError, type BackupToolContext } from './context.ts'
import { decodeDocument, encodeProgress, type Unreadable } from './documents.ts'
import {
  BACKUP_PROGRESS_FILE_NAME,
  type BackupProgress,
  type DataFile,
  isBackupProgress,
  type Manifest,
  type PartitionBackupManifest,
  topicPartitionMapKey,
} from './manifest.ts'

export async function readProgress(context: BackupToolContext): Promise<BackupProgress | Unreadable> {
  return decodeDocument(context, await context.files.readAll(BACKUP_PROGRESS_FILE_NAME), isBackupProgress)
}

export function isOwnedBy(progress: BackupProgress | Unreadable, runId: string): progress is BackupProgress {
  return typeof progress !== 'string' && progress.id === runId
}

export async function checkOwnership(context: BackupToolContext, runId: string): Promise<void> {
  if (isOwnedBy(await readProgress(context), runId)) return
  throw new BackupError(`another backup to ${context.files.location} has started, so this one has stopped`)
}

export function writeProgress(
  { files, codec }: BackupToolContext,
  run: Pick<BackupProgress, 'id' | 'clusterId' | 'startedAt'>,
  previous: Manifest | null,
  copies: Iterable<PartitionBackupManifest>,
): Promise<void> {
  const earlier = copiesByPartition(previous?.partitions)
  const changes = Array.from(copies, (copy) => ({
    ...copy,
    files: abbreviate(copy.files, earlier.get(topicPartitionMapKey(copy))?.files ?? []),
  }))
  const progress = { ...run, previousId: previous?.id ?? null, partitions: [], changes }
  return files.put(BACKUP_PROGRESS_FILE_NAME, encodeProgress(codec, progress))
}

/**
 * Returns the copies that a run may build on, by partition. It ignores the progress of a run that built on another
 * point, because the run that added `previous` may still be deleting those files.
 */
export function findReusableCopies(
  previous: Manifest | null,
  progress: BackupProgress | Unreadable,
): Map<string, PartitionBackupManifest> {
  const copies = copiesByPartition(previous?.partitions)
  if (typeof progress === 'string' || (progress.previousId ?? undefined) !== previous?.id) return copies
  for (const change of progress.changes ?? progress.partitions) {
    const key = topicPartitionMapKey(change)
    const files = change.files.flatMap((one) => ('id' in one ? one : copies.get(key)!.files.slice(one.from, one.to)))
    copies.set(key, { ...change, files })
  }
  return copies
}

/** Replaces consecutive files of `earlier` with their positions in it. */
function abbreviate(
  files: readonly DataFile[],
  earlier: readonly DataFile[],
): (DataFile | { from: number; to: number })[] {
  const positions = new Map(earlier.map((file, position) => [file, position]))
  const items: ReturnType<typeof abbreviate> = []
  for (const file of files) {
    const position = positions.get(file)
    const last = items.at(-1)
    if (position === undefined) items.push(file)
    else if (last !== undefined && 'to' in last && last.to === position) last.to++
    else items.push({ from: position, to: position + 1 })
  }
  return items
}

function copiesByPartition(copies: readonly PartitionBackupManifest[] = []): Map<string, PartitionBackupManifest> {
  return new Map(copies.map((copy) => [topicPartitionMapKey(copy), copy]))
}
