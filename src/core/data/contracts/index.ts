export type { CoordinatorRefusal, NotCoordinatorRefusal } from './coordinator-refusal.ts'
export {
  type DispatchFilter,
  type RecordFilter,
  lastReadEpoch,
  type FetchPosition,
  type FetchRequest,
  type TrimResult,
  type FetchStart,
  type StateBasis,
  type StateProgress,
  type FetchEndBound,
  type OutOfRangeOffsetReset,
  resolveReadMode,
  nearestReadableOffset,
  type ReadMode,
} from './fetch-request.ts'
export type {
  PartitionIdempotencyKeyState,
  FoundRecordKey,
  RecordKeyQuery,
  RecordKeyReport,
} from './stored-key-part.ts'
export type {
  AppendExpectation,
  PartitionWriter,
  PartitionReadResult,
  PartitionAppendResult,
  PartitionReader,
  ReadSupply,
} from './partition-access.ts'
export {
  type FetchRefusal,
  mergePartitionProduceResults,
  type PartitionProduceResult,
  type PartitionLimitRefusal,
  type RoutingRefusal,
  type ProduceRefusal,
  toProduceRefusal,
  type ReplicaUnavailableRefusal,
} from './refusal.ts'
export type { TransactionHandle } from './transaction-handle.ts'
export type { TransactionServiceRefusal } from './transactions-refusal.ts'
export { ARCHIVE_READER_PACING, ReaderScheduler } from './reader-scheduler.ts'
export { FetchWaitManager, FetchWaitList, type WakeReason } from './fetch-wait-manager.ts'
export type {
  EtagSet,
  KeyCondition,
  KeyOperationResult,
  KeyReadResult,
  KeyStatePage,
  UnreservedKeyResult,
  KeyStateRange,
  KeyWaitCondition,
  KeyWriteResult,
} from './key-operations.ts'
export { coordinatorNodeOf } from './coordinator-refusal.ts'
export type { CursorEntry } from '../../foundation/base/index.ts'
