export { brokerOperations } from './broker.ts'
export { replicaOperations } from './replicas.ts'
export type {
  BalanceResultView,
  BrokerView,
  BrokerRemovalView,
  DiscardedView,
  PartitionReplicasView,
  ReassignmentsView,
  RecoveredPartitionView,
  ReplacedBrokerView,
} from './schemas.ts'
export type { TopicVerificationView } from './verify-schema.ts'
export { topicVerificationOperations } from './verify.ts'
