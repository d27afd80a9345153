export type {
  AppendTimeRange,
  PartitionDelivery,
  QueueDelivery,
  DescribedQueue,
  QueuesRefusal,
  QueueReceiveRequest,
} from './requests.ts'
export type {
  UnacknowledgedState,
  QueueCommand,
  QueueName,
  QueueReply,
  DeliveryReceipt,
  QueueSettlement,
} from './machine/commands.ts'
export { buildLeaseName } from './machine/lease-name.ts'
export { QueueMachine } from './machine/queue-machine.ts'
export { queueRecordCodec } from './machine/records.ts'
export type { QueueSettings } from './machine/settings.ts'
export { createQueueTopicLookup } from './queue-topics.ts'
export { QueueService } from './queues.ts'
export { QUEUE_PROTOCOL } from './peer-commands.ts'
