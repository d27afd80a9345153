export { produceToTopicsAtomically } from './produce-topics.ts'
export { transactionOperations } from './transactions.ts'
export { ATOMIC_PRODUCE_QUERY } from './produce-topics.ts'
