export type { ArchiveView, RestoredView, VerifiedView } from './archive-shapes.ts'
export { archiveOperations } from './archive.ts'
