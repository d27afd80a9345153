// Selects the `ArchiveStorage` implementation for the configured archive URL.

import { fileURLToPath } from 'node:url'
import type { ConditionalStorage } from './conditional-storage.ts'
import { FolderArchive } from './folder-archive.ts'
import { S3Archive, type S3Settings } from './s3-archive.ts'

/** Opens a directory or S3 archive. edge/config.ts has already validated the settings. */
export function openArchive(settings: S3Settings, folderPageSize?: number): ConditionalStorage {
  const { archive } = settings
  return archive.startsWith('file:')
    ? new FolderArchive(fileURLToPath(archive), folderPageSize)
    : new S3Archive(settings)
}
