export type {
  DamagedReplica,
  AlterPartition,
  BrokerCommand,
  BrokerLevel,
  BrokerReply,
  ClusterCommand,
  ClusterReply,
  CreateTopic,
  TopicCommand,
  TopicRefusal,
  TopicReply,
} from './commands.ts'
export { type AccessCommand, type AccessReply, type AccessWhy, OVERLAP_MS_MAX } from './access.ts'
export {
  type AccessImage,
  ADMIN_PRINCIPAL,
  ANONYMOUS,
  grantsOf,
  type KeyImage,
  OPEN_ACCESS,
  TOKEN_PRINCIPAL,
} from './access/access-image.ts'
export {
  ACCESS_LEVEL,
  type AccessMode,
  isAccessMode,
  isKeyHash,
  isKeyId,
  isKeyName,
  isPrincipal,
} from './access/access-records.ts'
export { isVacant, SESSION_MS } from './brokers/brokers.ts'
export { decideForget } from './brokers/draining.ts'
export { ProducerIdPrefix } from './brokers/producer-ids.ts'
export { describeSurvival, soleSurvivorRecords, type TopicSurvival } from './brokers/sole-survivor.ts'
export { ClusterMachine, type ClusterMachineOptions } from './cluster-machine.ts'
export type { Drains, NamedPartition, OperationWhy, OperatorCommand, OperatorReply } from './operations.ts'
export {
  healthOf,
  isCountedOn,
  isLastCountedOn,
  minInSyncReplicas,
  type PartitionHealth,
  REPLICAS_LEVEL,
} from './placement/in-sync.ts'
export { FACTOR_NEEDS_LEVEL } from './placement/replication-factor.ts'
export { brokersUnableTo } from './feature-level.ts'
export {
  type BrokerImage,
  type ClusterDelta,
  type ClusterImage,
  EMPTY_CLUSTER,
  type PartitionImage,
  type TopicImage,
} from './image.ts'
export {
  ARCHIVE_LEVEL,
  type ClusterRecord,
  clusterRecords,
  CURSOR_SPANS_LEVEL,
  GROUP_BEGUN_LEVEL,
  KEEP_ELSEWHERE_LEVEL,
  NEWEST_FEATURE_LEVEL,
  RECOVERY_LEVEL,
  HOLDERS_LEVEL,
  OUTCOME_ROWS_LEVEL,
  OWNERS_LEVEL,
  type PartitionName,
  QUEUE_ORDER_LEVEL,
  QUEUES_LEVEL,
  RUNNERS_LEVEL,
  SCHEDULES_LEVEL,
  TRANSACTIONS_LEVEL,
  SHARED_HEADERS_LEVEL,
  TTL_LEVEL,
} from './records.ts'
export {
  ARCHIVE_TOPIC,
  GROUPS_TOPIC,
  INTERNAL_TOPICS,
  type InternalTopic,
  QUEUES_TOPIC,
  SCHEDULES_TOPIC,
  TRANSACTIONS_TOPIC,
} from './internal-names.ts'
export { isArchived, mayBeArchived } from './topics/archiving.ts'
export { backupOf, lostCluster, type LostCluster, type LostTopic } from './topics/restoring.ts'
export { checkTopicConfig, type InvalidField, isStoredTopicConfig } from './topic-config-check.ts'
export {
  minInSyncReplicasInForce,
  type ResolvedTopicConfig,
  resolveTopicConfig,
  TOPIC_CONFIG_KEYS,
  TOPIC_SETTINGS,
  type TopicConfig,
  type TopicConfigKey,
  type TopicConfigPatch,
} from './topic-config.ts'
export type { TopicDefaults } from './topics/topics.ts'
