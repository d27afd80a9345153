export { toDeliveryOutput, writeQueueRecords } from './queue-records-out.ts'
export { peekQueue, receiveFromQueue } from './queue-records.ts'
export { queueRefusalToProblem } from './queue-refusal.ts'
export { queueOperations } from './queues.ts'
export { formatLeaseToken, parseReceipts, formatReceipt } from './receipt.ts'
export {
  UNACKNOWLEDGED_STATES,
  UnacknowledgedRecordsSchema,
  queueSocketMessageSchemas,
  type QueueView,
  ReceiptSchema,
  ReceivedRecordSchema,
  QueueReceiveResponseSchema,
} from './schemas.ts'
