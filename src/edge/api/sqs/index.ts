export type { SqsQueueCalls } from './sqs-call.ts'
export { SqsApi, isSqsRequest } from './sqs-api.ts'
