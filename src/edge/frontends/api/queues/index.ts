export { peekQueue, receiveFromQueue } from './queue-records.ts'
export { queueHistoryOperation, queueStatsOperation } from './queue-stats.ts'
export { queueOperations } from './queues.ts'
export { PEEK_QUERY, RECEIVE_QUERY } from './queue-records.ts'
