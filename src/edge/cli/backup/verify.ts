// Reads a backup and checks every byte against the checksums in its manifest. It needs no broker.

import { bunCodec } from '../../host/index.ts'
import { CommandError, EXIT_CODES, warn } from '../output.ts'
import {
  type DataFile,
  dataFileName,
  type Manifest,
  BACKUP_MANIFEST_FILE_NAME,
  type PartitionBackupManifest,
  readManifest,
  readBackupProgress,
} from './manifest.ts'
import type { BackupStorage } from './storage.ts'
import { forEachConcurrently, summarizeBackup, TransferProgress } from './transfer.ts'

/** Reads the manifest. Throws `CommandError` if the location has no complete backup. */
export async function openBackup(storage: BackupStorage): Promise<Manifest> {
  const { location } = storage
  const manifest = await readManifest(storage)
  if (manifest === 'corrupt')
    throw new CommandError(`${BACKUP_MANIFEST_FILE_NAME} in ${location} is corrupt`, EXIT_CODES.unhealthy)
  const hasUnfinishedRun = (await readBackupProgress(storage)) !== 'missing'
  if (manifest === 'missing') {
    if (!hasUnfinishedRun)
      throw new CommandError(`${location} has no backup: ${BACKUP_MANIFEST_FILE_NAME} does not exist`)
    throw new CommandError(
      `the backup in ${location} is incomplete, because it was interrupted or is still running`,
      EXIT_CODES.unhealthy,
    )
  }
  if (hasUnfinishedRun) {
    warn(
      `a later backup to ${location} has not finished. Using the last complete backup, created at ${summarizeBackup(manifest).createdAt}`,
    )
  }
  return manifest
}

/** Reads a data file. Returns a description of the problem if the file is missing or corrupt. */
export async function readDataFile(
  storage: BackupStorage,
  copy: PartitionBackupManifest,
  file: DataFile,
): Promise<Uint8Array | string> {
  const name = dataFileName(copy, file)
  // Read one extra byte to detect a file that is too long.
  const bytes = await storage.read(name, 0, file.bytes + 1)
  if (bytes === null) return `${name} is missing`
  return bytes.length === file.bytes && bunCodec.crc32(bytes) === file.crc32 ? bytes : `${name} is corrupt`
}

/** Reads all data files. Returns one line for each file that is missing or corrupt. */
export async function findDamagedFiles(storage: BackupStorage, manifest: Manifest): Promise<string[]> {
  const names = new Map(manifest.topics.map(({ id, name }) => [id, name]))
  const files = manifest.partitions.flatMap((copy) => copy.files.map((file) => ({ copy, file })))
  const progress = new TransferProgress('Verifying', summarizeBackup(manifest).bytes)
  const damaged: string[] = []
  await forEachConcurrently(files, async ({ copy, file }) => {
    const result = await readDataFile(storage, copy, file)
    progress.add(file.bytes)
    if (typeof result !== 'string') return
    const offsets = `offsets ${file.offset} to ${file.endOffset - 1}`
    damaged.push(`${result} (topic "${names.get(copy.topicId)}", partition ${copy.partition}, ${offsets})`)
  }).finally(() => progress.end())
  return damaged.sort()
}

export function damagedBackupError({ location }: BackupStorage, damaged: readonly string[]): CommandError {
  const list = damaged.length === 1 ? ` ${damaged[0]}` : `\n  ${damaged.join('\n  ')}`
  return new CommandError(`the backup in ${location} is damaged:${list}`, EXIT_CODES.unhealthy)
}
