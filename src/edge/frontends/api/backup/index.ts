export { backupOperations } from './backup.ts'
export type { RestoreAppendResultView, RestoreStepResultView } from './schemas.ts'
