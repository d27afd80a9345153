export type { RestoreAppendResultView, RestoreStepResultView } from './schemas.ts'
