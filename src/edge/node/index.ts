export type { QuorumRecoveryReport } from '../../core/control/index.ts'
export { recoverFolder } from './offline-recovery.ts'
export { serve } from './node.ts'
export { NotStarted } from './not-started.ts'
