export { splitAckValues, toAckSettlement, VALUES_FIELD } from './ack-values.ts'
export { parsePushTarget } from './push.ts'
export { PushRequestSchema } from './push-schemas.ts'
export { toQueueOutputBatches, writeQueueRecords } from './queue-record-writer.ts'
export { peekQueue, receiveFromQueue } from './queue-records.ts'
export { queueRefusalToProblem } from './queue-problems.ts'
export { queueStatsOperation } from './queue-stats.ts'
export { queueOperations } from './queues.ts'
export { parseReceiverName, ReceiverNameSchema, UNNAMED_RECEIVER } from './receiver-name.ts'
export { formatLeaseToken, parseReceipts, formatReceipt } from './receipt.ts'
export {
  UnacknowledgedRecordsSchema,
  queueSocketMessageSchemas,
  QueuePutOpenApiSchema,
  QueuePutRequestSchema,
  QueueReceiveRequestSchema,
  type QueueView,
  ReceiptSchema,
  ReceivedRecordSchema,
  QueueReceiveResponseSchema,
} from './schemas.ts'
export { PEEK_QUERY, RECEIVE_QUERY } from './queue-records.ts'
