export { EVERY_ANSWER } from './answer-headers.ts'
export { readJsonBody } from './bodies/json-body.ts'
export type { LinedBody } from './bodies/lined-body.ts'
export { NdjsonRecords, NdjsonValues, type PointerPath } from './bodies/ndjson-body.ts'
export { readFormBody, readRawBody, TextLines } from './bodies/raw-body.ts'
export { type GivenParameters, RecordParameters } from './bodies/record-parameters.ts'
export type { LaterMembers, RecordSink } from './bodies/record-sink.ts'
export { SizeCheck } from './bodies/size-check.ts'
export { openTopicsBody, readTopicsRecords } from './bodies/topics-body.ts'
export { type CursorPlace, readCursor, writeCursor } from './cursor.ts'
export { durationMs, notADuration, notASize, sizeBytes } from './duration-size.ts'
export { commitsOf, withoutGone } from './group-commits.ts'
export { ByteWriter } from './json/byte-writer.ts'
export { jsonItemsIn } from './json/json-text.ts'
export { pointerSteps } from './json/json-pointer.ts'
export type { Holder } from './holder.ts'
export { deliveredOut, writeParts } from './json/queue-records-out.ts'
export { type MatchAsk, RecordMatch } from './json/record-match.ts'
export { type InflatedBatch, RecordsWriter, type WriteOptions } from './json/records-out.ts'
export { keptMembers, partialProblem } from './kept.ts'
export { readStart, readTime, readUntil } from './position.ts'
export { problemOfAccess } from './problems/access-refusal.ts'
export type { BodyFault } from './problems/body-fault.ts'
export { problemOfGroup, problemOfMember, problemOfRetry } from './problems/group-refusal.ts'
export { problemOfQueue } from './problems/queue-refusal.ts'
export { nearestName } from './problems/nearest-name.ts'
export { allProblemCodes, type ProblemCode, problemCodes } from './problems/problem-code.ts'
export { Problem } from './problems/problem.ts'
export { problemOf, problemOfFault } from './problems/refusal.ts'
export { leaseText, readReceipts, receiptText } from './receipt.ts'
export { requestKeyOf } from './request-key.ts'
export { type ResetView, resetView } from './reset.ts'
export { cursorOf, servedByOf } from './session-cursor.ts'
export {
  AccessAskShape,
  AccessPutShape,
  AccessShape,
  AccessToldShape,
  type AccessView,
  KeyAlterShape,
  KeyCreateShape,
  KeyListShape,
  KeyRemovedShape,
  KeyRotateShape,
  KeyShape,
  type KeyView,
  NewKeyShape,
  TicketAskShape,
  TicketShape,
  WhoAmIShape,
  type WhoAmIView,
} from './shapes/access.ts'
export {
  ArchiveShape,
  type ArchiveView,
  RestoredShape,
  type RestoredView,
  RestoreRequestShape,
  VerifiedShape,
  type VerifiedView,
  VerifyRequestShape,
} from './archive/archive-shapes.ts'
export {
  TopicVerificationSchema,
  type TopicVerificationView,
  VerifyTopicRequestSchema,
} from './monitor/verify-schema.ts'
export { groupView, isMembership, membershipView, offsetsView, standingText } from './shapes/group-views.ts'
export {
  GroupCommittedShape,
  Generation,
  GroupDeletedShape,
  GroupHeartbeat,
  GroupJoin,
  GroupJoinShape,
  GroupLeftShape,
  GROUP_SORTS,
  GroupListShape,
  type GroupListView,
  GroupMembershipShape,
  GroupOffsetsPut,
  GroupOffsetsPutShape,
  GroupOffsetsShape,
  GroupPlan,
  GroupPlannedShape,
  GroupRetriedShape,
  GroupRetry,
  GroupPolledShape,
  GroupReset,
  GroupResetAskShape,
  GroupResetShape,
  type GroupResetView,
  GroupShape,
  type GroupShownView,
  OffsetsDeletedShape,
  type OffsetsDeletedView,
  TransactionOffsets,
  TransactionOffsetsShape,
} from './shapes/groups.ts'
export {
  BrokerListShape,
  type BrokerListView,
  ClusterShape,
  type ClusterView,
  HealthShape,
  LimitsShape,
  limitsView,
  type LimitsView,
  ReadyShape,
  UpgradeRequestShape,
  UpgradeShape,
  type UpgradeView,
  VotersShape,
  type VotersView,
} from './shapes/operations.ts'
export {
  BalanceRequestShape,
  BalanceShape,
  type BalanceView,
  BrokerShape,
  type BrokerView,
  DrainRequestShape,
  ForgottenShape,
  type ForgottenView,
  MoveLeaderRequestShape,
  PartitionReplicasShape,
  type PartitionReplicasView,
  ReassignmentsShape,
  type ReassignmentsView,
  ReassignRequestShape,
  RecoveredShape,
  type RecoveredView,
  RecoverRequestShape,
  ReplacedShape,
  type ReplacedView,
  ReplaceRequestShape,
} from './shapes/replica-ops.ts'
export { ProblemShape } from './shapes/problem-shape.ts'
export { EventShape, ServerMessageShape } from './shapes/push-messages.ts'
export {
  type ClientOp,
  clientOpShapes,
  type ProduceOp,
  readOp,
  type ReceiveOp,
  type RefusedOp,
  type SettleOp,
  type SubscribeOp,
} from './shapes/push-ops.ts'
export {
  findingView,
  type FindingView,
  healthReport,
  HealthReportShape,
  type HealthReportView,
} from './monitor/health.ts'
export { SettingsShape, type SettingsView } from './monitor/settings.ts'
export { EVENT_LEVELS, EventListShape, type EventListView, StatsShape, type StatsView } from './monitor/stats.ts'
export {
  mergedTopicStats,
  TOPIC_SORTS,
  TopicListShape,
  type TopicListView,
  type TopicStatsView,
  topicStatsView,
} from './monitor/topic-list.ts'
export {
  HELD_STATES,
  HeldRecordsShape,
  QueueAck,
  QueueDeletedShape,
  QueueExtend,
  QueueListShape,
  QueueNack,
  QueuePut,
  QueuePutShape,
  QueueRedrive,
  QueueRedriveShape,
  QueueShape,
  type QueueView,
  queueView,
  ReceiptText,
  ReceivedShape,
  SettledShape,
} from './shapes/queues.ts'
export {
  FetchedShape,
  ProduceBodyShape,
  ProducedLineShape,
  ProducedShape,
  ProducerShape,
  SearchLineShape,
  TimestampShape,
} from './shapes/records.ts'
export { type GivenCron, readCronBody } from './schedules/cron-body.ts'
export { keepLater } from './schedules/later-records.ts'
export { NO_TOPIC_ID } from './schedules/trial-session.ts'
export {
  CronDeletedShape,
  CronListShape,
  CronPutShape,
  CronShape,
  cronText,
  type CronView,
} from './schedules/cron-shapes.ts'
export { problemOfSchedule } from './schedules/schedule-refusal.ts'
export {
  duePlaceText,
  isScheduledCopy,
  readDuePlace,
  readScheduledName,
  scheduledText,
  writeKept,
} from './schedules/scheduled-out.ts'
export {
  ScheduledCancelledShape,
  ScheduledIdText,
  ScheduledListShape,
  ScheduledShape,
  type ScheduledListView,
} from './schedules/scheduled-shapes.ts'
export { readShape } from './shapes/shape.ts'
export {
  CursorText,
  durationText,
  NamedCursorText,
  sizeText,
  StartInPartitionText,
  StartText,
  TagsText,
  TopicsText,
  TimeText,
  UntilText,
} from './shapes/text-patterns.ts'
export {
  PartitionRetire,
  PartitionNumber,
  PartitionsAdd,
  PartitionsAddShape,
  PartitionShape,
  partitionView,
  TOPIC_CONFIG_KEYS,
  TopicAlter,
  TopicAlterShape,
  TopicCreate,
  TopicCreateShape,
  TopicDeletedShape,
  TopicName,
  TopicShape,
  TopicTrim,
  type TopicView,
  topicView,
  TrimmedShape,
  type TrimmedView,
} from './shapes/topics.ts'
export {
  TransactionBegin,
  TransactionBegunShape,
  type TransactionBegunView,
  TransactionEndedShape,
  type TransactionEndedView,
  TransactionListShape,
  type TransactionListView,
  TransactionShape,
  TransactionText,
  type TransactionView,
  ProducedTopicsShape,
  TopicsBodyShape,
} from './shapes/transactions.ts'
export { heldTransaction, heldTransactionText, readTransaction, transactionText } from './transaction-handle.ts'
