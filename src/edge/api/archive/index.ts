export type { ArchiveStatusView, ArchiveRestoreProgressView, ArchiveVerifyResultView } from './archive-shapes.ts'
export { archiveOperations } from './archive.ts'
