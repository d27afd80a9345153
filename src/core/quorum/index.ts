export { OfflineMetadata } from './offline-metadata.ts'
export { RaftStateLog } from './raft-journal.ts'
export { StartRefused } from './start.ts'
