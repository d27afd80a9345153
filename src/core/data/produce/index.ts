export { appendResultToRefusal, isForwardableBatch } from './batches.ts'
export { BatchBuilderPool } from './builder-pool.ts'
export { awaitCommittedAppend } from './committed-append.ts'
export { ProduceService } from './produce-service.ts'
export {
  isMisplacedPriority,
  validateKeyPartition,
  validateKeyPlacer,
  findRecordFault,
  validateRecordForTopic,
} from './record-refusal.ts'
export type {
  AppendedBatch,
  ProduceSessionDependencies,
  ProduceOutcome,
  ProduceRequest,
  IdempotencyKeyInfo,
  SingleKeyTarget,
  RecordPosition,
} from './request.ts'
export { ProduceSession } from './session.ts'
export { WRITER_HEADER, WriterHeaderPolicy } from './writer-policy.ts'
export { RemoteAppendHandler, type RemoteAppendHandlerContext } from './remote-append-handler.ts'
export { RemoteKeyHandler, type RemoteKeyHandlerContext } from './remote-key-handler.ts'
export { withJobDefaults } from './job-defaults.ts'
export { hashRecordKey } from './record-deduplicator.ts'
