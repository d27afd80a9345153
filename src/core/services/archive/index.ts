export { type ArchiveStorageOptions, ArchiveService, type ArchiveStatus } from './archives.ts'
export type { RestoreProgress } from './restore.ts'
export { ARCHIVE_PROTOCOL } from './peer-commands.ts'
