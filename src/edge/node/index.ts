export type { QuorumRecoveryReport } from '../../core/cluster/membership/index.ts'
export { recoverQuorumOffline } from './offline-recovery.ts'
export { serve, type StartupTask } from './node.ts'
export { StartupError } from './startup-error.ts'
