export { type Headers, RecordCopier, type RecordCopierContext } from './record-copier.ts'
export { type CutPart, RecordCut, type Wanted } from './record-cut.ts'
export { cutAt, cutOffsets, requestAt } from './record-reading.ts'
export { GroupRetries, type RetryRefusal, retryTopicsOf } from './retries.ts'
