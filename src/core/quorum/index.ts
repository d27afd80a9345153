export { OfflineMetadata } from './offline-metadata.ts'
export { RaftStateLog } from './raft-state-log.ts'
export { StartRefused } from './startup-checks.ts'
