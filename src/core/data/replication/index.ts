export type { ReplicationStatus } from './replication-status.ts'
export { ReplicationManager } from './replication.ts'
export { type InitialSyncBlocker, InitialSyncTracker } from './initial-sync.ts'
