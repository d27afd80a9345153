export { type CopyHeaders, RecordCopier, type RecordCopierContext } from './record-copier.ts'
export { type RecordSlice, RecordSlicer, type RecordSelection } from './record-slicer.ts'
export { readSlicerAtPosition, readRecordsAtOffsets, fetchRequestAtOffset } from './record-reading.ts'
export { GroupRetries, type RetryRefusal, retryTopicsOf } from './retries.ts'
