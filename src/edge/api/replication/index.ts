export { brokerView, replicaOperations } from './replicas.ts'
export {
  type BalanceView,
  BrokerShape,
  type BrokerView,
  type ForgottenView,
  type PartitionReplicasView,
  type ReassignmentsView,
  type RecoveredView,
  type ReplacedView,
} from './schemas.ts'
export type { TopicVerificationView } from './verify-schema.ts'
export { verifyOperations } from './verify.ts'
