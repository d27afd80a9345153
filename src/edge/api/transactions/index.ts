export { produceTopics } from './produce-topics.ts'
export {
  ProducedTopicsShape,
  TopicsBodyShape,
  type TransactionEndedView,
  type TransactionListView,
  TransactionText,
  type TransactionView,
} from './schemas.ts'
export { transactionOperations } from './transactions.ts'
