export type { ReplicationStatus } from './replication-status.ts'
export { ReplicationManager } from './replication.ts'
