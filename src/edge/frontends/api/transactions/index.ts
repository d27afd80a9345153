export { produceToTopicsAtomically } from './produce-topics.ts'
export {
  AtomicProduceResponseSchema,
  AtomicProduceRequestSchema,
  type TransactionOutcomeView,
  type TransactionListView,
  TransactionIdSchema,
  type TransactionView,
} from './schemas.ts'
export { transactionOperations } from './transactions.ts'
export { ATOMIC_PRODUCE_QUERY } from './produce-topics.ts'
