export type { ReplicationStatus } from './replication-status.ts'
export { Replication } from './replication.ts'
