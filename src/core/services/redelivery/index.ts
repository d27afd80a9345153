export { COPY_TIMEOUT_MS, type RecordCopyHeaders, RecordCopier, type RecordCopierContext } from './record-copier.ts'
export { type RecordSlice, RecordSlicer, type RecordSliceOptions, tagsOf } from './record-slicer.ts'
export {
  readIntoRecordSlicer,
  readRecordsAtOffsets,
  readRecordsFrom,
  type RecordRead,
  emptySlice,
  fetchRequestAtOffset,
} from './record-reading.ts'
export { GroupRetryService, type RetryRefusal, retryTopicsOf } from './group-retry-service.ts'
export type { RecordGap } from './record-slicer.ts'
export {
  type CopyOrigin,
  describeLineage,
  listCopyOrigins,
  listTrail,
  type RecordPlace,
  type ResultLineage,
  withMoveOrigins,
} from './copy-origins.ts'
export {
  hashJobKey,
  JOB_POSITION_HEADER,
  JOB_POSITION_PATTERN,
  listResultLinks,
  readResultOrigin,
  type ResultOrigin,
} from './result-origins.ts'
