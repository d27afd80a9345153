export type { DescribedTransaction, SessionTransaction, TransactionOffsetsRefusal } from './requests.ts'
export { TransactionMarkerWriter } from './marker-writer.ts'
export { LostMarkerRepair } from './lost-marker-repair.ts'
export type { Participants, SessionId, TransactionCommand, TransactionReply } from './machine/commands.ts'
export { type TransactionStateRecord, transactionRecordCodec, type TransactionLogRecord } from './machine/records.ts'
export { isTransactionComplete, TransactionMachine } from './machine/transaction-machine.ts'
export {
  DeferredTransactionHandle,
  type SingleRequestTransactionOutcome,
  runSingleRequestTransaction,
} from './deferred-transaction-handle.ts'
export { TransactionService } from './transactions.ts'
export { TRANSACTION_PROTOCOL } from './peer-commands.ts'
export { includesPartition } from './machine/joining.ts'
export { EXHAUSTED_SESSION_EPOCH, hasSession, type SessionRecord } from './machine/sessions.ts'
export type { TransactionCoordinator } from './transaction-coordinator.ts'
export { isOpenAsPlanned } from './requests.ts'
