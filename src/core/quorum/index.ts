export { OfflineMetadata } from './offline-metadata.ts'
export { RaftJournal } from './raft-journal.ts'
export { StartRefused } from './start.ts'
