export { brokerOperations } from './broker.ts'
export { replicaOperations } from './replicas.ts'
export type {
  BalanceView,
  BrokerView,
  ForgottenView,
  PartitionReplicasView,
  ReassignmentsView,
  RecoveredView,
  ReplacedView,
} from './schemas.ts'
export type { TopicVerificationView } from './verify-schema.ts'
export { verifyOperations } from './verify.ts'
