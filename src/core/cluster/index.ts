export type {
  CorruptReplica,
  AlterPartition,
  BrokerCommand,
  BrokerFeatureLevel,
  BrokerReply,
  ClusterCommand,
  ClusterReply,
  CreateTopic,
  TopicCommand,
  TopicRefusal,
  TopicReply,
} from './commands.ts'
export {
  type AccessCommand,
  type AccessReply,
  type AccessRefusalReason,
  KEY_ROTATION_OVERLAP_MS_MAX,
} from './access.ts'
export {
  type AccessImage,
  ADMIN_PRINCIPAL,
  ANONYMOUS_PRINCIPAL,
  grantsOf,
  type KeyImage,
  OPEN_ACCESS,
  TOKEN_PRINCIPAL_PREFIX,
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
export { isBrokerVacant, BROKER_SESSION_TIMEOUT_MS } from './brokers/brokers.ts'
export { decideForgetBroker } from './brokers/draining.ts'
export { ProducerIdPrefix } from './brokers/producer-ids.ts'
export { describeSurvival, soleSurvivorRecords, type TopicSurvival } from './brokers/sole-survivor.ts'
export { ClusterMachine, type ClusterMachineOptions } from './cluster-machine.ts'
export type { DrainMode, NamedPartition, OperationRefusalReason, OperatorCommand, OperatorReply } from './operations.ts'
export {
  partitionHealth,
  isEligibleReplica,
  isLastEligibleReplica,
  minInSyncReplicas,
  type PartitionHealth,
  REPLICATION_FEATURE_LEVEL,
} from './placement/in-sync.ts'
export { REPLICATION_FACTOR_LEVEL_MESSAGE } from './placement/replication-factor.ts'
export { brokersWithoutLevelSupport } from './feature-level.ts'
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
  clusterRecordCodec,
  CURSOR_SPANS_LEVEL,
  GROUP_START_TIME_LEVEL,
  REMOTE_SCHEDULING_LEVEL,
  NEWEST_FEATURE_LEVEL,
  RECOVERY_LEVEL,
  PRINCIPAL_BINDING_LEVEL,
  OUTCOME_STREAK_LEVEL,
  MEMBER_OWNERSHIP_LEVEL,
  type PartitionName,
  QUEUE_ORDER_LEVEL,
  QUEUES_LEVEL,
  TRANSACTION_RUNNER_LEVEL,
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
export { topicBackupRecords, parseTopicBackup, type LostCluster, type LostTopic } from './topics/restoring.ts'
export { checkTopicConfig, type InvalidField, isStoredTopicConfig } from './topic-config-check.ts'
export {
  effectiveMinInSyncReplicas,
  type ResolvedTopicConfig,
  resolveTopicConfig,
  TOPIC_CONFIG_KEYS,
  TOPIC_SETTINGS,
  type TopicConfig,
  type TopicConfigKey,
  type TopicConfigPatch,
} from './topic-config.ts'
export type { TopicDefaults } from './topics/topics.ts'
