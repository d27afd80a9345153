export { EVERY_ANSWER } from './answer-headers.ts'
export { readJsonBody } from './bodies/json-body.ts'
export { LinedBody } from './bodies/lined-body.ts'
export { NdjsonRecords, NdjsonValues, type PointerPath } from './bodies/ndjson-body.ts'
export { readFormBody, readRawBody, TextLines } from './bodies/raw-body.ts'
export { type GivenParameters, RecordParameters } from './bodies/record-parameters.ts'
export type { LaterMembers, RecordSink } from './bodies/record-sink.ts'
export { SizeCheck } from './bodies/size-check.ts'
export { openTopicsBody, readTopicsRecords } from './bodies/topics-body.ts'
export { type CursorPlace, readCursor, writeCursor } from './cursor.ts'
export { durationMs, notADuration, notASize, sizeBytes } from './duration-size.ts'
export { type Holder, notHeld, PROOF } from './holder.ts'
export { ByteWriter } from './json/byte-writer.ts'
export { writeDecimal } from './json/decimal.ts'
export { pointerSteps } from './json/json-pointer.ts'
export { checkJsonSize } from './json/json-size.ts'
export { isJsonString, jsonItemsIn, jsonStringOf } from './json/json-text.ts'
export { RecordMatch } from './json/record-match.ts'
export { type InflatedBatch, RecordsWriter, type WriteOptions } from './json/records-out.ts'
export { keptMembers, partialProblem } from './kept.ts'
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
  topicStatsView,
  type TopicStatsView,
} from './monitor/topic-list.ts'
export { readStart, readTime, readUntil } from './position.ts'
export { problemOfAccess } from './problems/access-refusal.ts'
export type { BodyFault } from './problems/body-fault.ts'
export { nearestName } from './problems/nearest-name.ts'
export { allProblemCodes, type ProblemCode, problemCodes } from './problems/problem-code.ts'
export { Problem } from './problems/problem.ts'
export { problemOf, problemOfFault } from './refusal.ts'
export { requestKeyOf } from './request-key.ts'
export { resetView, type ResetView } from './reset.ts'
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
export { ProblemShape } from './shapes/problem-shape.ts'
export {
  FetchedShape,
  LaterShape,
  PartitionResultShape,
  ProduceBodyShape,
  ProducedLineShape,
  ProducedShape,
  ProducerShape,
  RecordInShape,
  RecordNowShape,
  RecordShape,
  resetMembers,
  ResetsShape,
  SearchLineShape,
  TimestampShape,
  TopicRecordShape,
} from './shapes/records.ts'
export { heldAgainst, readShape } from './shapes/shape.ts'
export {
  CursorText,
  durationText,
  NamedCursorText,
  NameText,
  sizeText,
  StartInPartitionText,
  StartText,
  TagsText,
  TimeText,
  TopicsText,
  UntilText,
} from './shapes/text-patterns.ts'
export {
  PartitionNumber,
  PartitionRetire,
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
  topicView,
  type TopicView,
  TrimmedShape,
  type TrimmedView,
} from './shapes/topics.ts'
export { heldTransaction, heldTransactionText, readTransaction, transactionText } from './transaction-handle.ts'
