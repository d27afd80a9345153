export { OfflineMetadata } from './offline-metadata.ts'
export { RaftStateLog } from './raft-state-log.ts'
export { StartupRefusedError } from './startup-checks.ts'
