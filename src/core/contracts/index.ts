export type { CoordinatorRefusal, NotCoordinator } from './coordinator-refusal.ts'
export {
  type CursorEntry,
  epochBehind,
  type FetchPosition,
  type FetchRequest,
  type FetchStart,
  type FetchUntil,
  type Jump,
  modeOf,
  nearestOffset,
  type ReadMode,
} from './fetch-request.ts'
export type { HeldPart } from './held-part.ts'
export type { AppendPlace, Lending, Offered, Place } from './place.ts'
export {
  type FetchRefusal,
  joinResults,
  type PartitionResult,
  type PartitionsRefusal,
  type PlaceRefusal,
  type ProduceRefusal,
  produceRefusalOf,
  type ReplicaRefusal,
} from './refusal.ts'
export type { TransactionHandle } from './transaction-handle.ts'
export type { TransactionsRefusal } from './transactions-refusal.ts'
export { HISTORY, Turns } from './turns.ts'
export { Waiting, WaitingRoom, type Wake } from './waiting.ts'
