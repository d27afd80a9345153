export { admitBatch, admitBatchLater, type TransactionName } from './batch-admission.ts'
export { BatchBuilder, type BatchCompression, type BatchFields, type BatchWriterCodec } from './batch-builder.ts'
export { frameFault, storedFault } from './batch-check.ts'
export type { BatchFault } from './batch/batch-fault.ts'
export { emptyBatch, identifyBatch, leaveTransaction, withCompressedRecords } from './batch/batch-rewrite.ts'
export { BatchSieve, sealBatch } from './batch-sieve.ts'
export {
  appendedAtOf,
  baseOffsetOf,
  baseSequenceOf,
  BATCH_HEADER_BYTES,
  BatchAttribute,
  batchBytesOf,
  BatchCodec,
  codecOf,
  firstTimestampOf,
  isBodyGood,
  isControl,
  isLeaderHeaderGood,
  isTransactional,
  lastOffsetDeltaOf,
  lastOffsetOf,
  leaderEpochOf,
  metaBytesOf,
  NO_PRODUCER,
  NO_SEQUENCE,
  producerEpochOf,
  producerIdOf,
  recordCountOf,
  recordsBytesOf,
  assignLeaderHeader,
} from './batch/batch.ts'
export { inflateRecordsLater, isInflatedLater } from './batch/inflation.ts'
export { isCommitMarker, isMarker, transactionMarker } from './batch/marker.ts'
export { intoTransaction, isNumbered } from './batch/transactional.ts'
export {
  findMeta,
  hasTtl,
  type IdempotencyEntry,
  MetaType,
  readDeleteHorizon,
  readIdempotency,
  ttlMsOf,
} from './meta/meta.ts'
export { type HeaderText, HeaderSharing, sharedHeaders } from './meta/shared-headers.ts'
export { type TagMask, TagReader } from './meta/tag-reader.ts'
export {
  isJson,
  isPlainText,
  jsonWords,
  skipJsonName,
  skipJsonSpace,
  skipJsonString,
  skipJsonValue,
  skipPlainText,
} from './record/json.ts'
export { RecordReader } from './record-reader.ts'
export { SECONDS_MAX, SECONDS_MIN, surrogateFault, tagFault, timestampFault, ttlFault } from './record/record-rules.ts'
export {
  NO_TIMESTAMP,
  readRecord,
  RecordAttribute,
  recordBytesBound,
  RecordSpans,
  writeRecord,
} from './record/record.ts'
export { hashOfKey, slotOfKey, SlotTable } from './slots.ts'
