export type { ArchiveStatusView, ArchiveRestoreProgressView, ArchiveVerifyResultView } from './schemas.ts'
export { archiveOperations } from './archive.ts'
