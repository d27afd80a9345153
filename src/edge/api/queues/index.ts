export { deliveredOut, writeParts } from './queue-records-out.ts'
export { lookAtQueue, receive } from './queue-records.ts'
export { problemOfQueue } from './queue-refusal.ts'
export { queueOperations } from './queues.ts'
export { leaseText, readReceipts, receiptText } from './receipt.ts'
export {
  HELD_STATES,
  HeldRecordsShape,
  queueOps,
  type QueueView,
  ReceiptText,
  ReceivedRecordShape,
  ReceivedShape,
} from './schemas.ts'
