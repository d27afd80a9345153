export type { ReplicaVerification } from './repair/repairs.ts'
export type { PartitionStatus } from '../partition/index.ts'
export { Broker } from './broker.ts'
export type { CoordinatorRefusal } from './coordinators/coordinator.ts'
export {
  type CursorEntry,
  epochBehind,
  type FetchPosition,
  type FetchRequest,
  type FetchStart,
  type FetchUntil,
  type Jump,
  type ReadMode,
} from './fetch/request.ts'
export { FetchSession, type FetchSlice, type Taken } from './fetch/session.ts'
export type { HostFacts } from './health/broker-findings.ts'
export { type FindingCode, FINDINGS, type FindingKind, type Severity } from './health/catalogue.ts'
export { type TrendCode, TRENDS } from './health/trends.ts'
export type { Finding } from './health/finding.ts'
export type { ArchiveStatus } from './archive/archives.ts'
export type { RestoreProgress } from './archive/restore.ts'
export { Health, type SeenFinding } from './health/health.ts'
export type { ReplicationStatus } from './replication/replication-status.ts'
export type { TopicStats } from './topic-stats.ts'
export { ELECTION_KINDS, FETCH_WAYS, type FetchWay } from './traffic.ts'
export type { Wake } from './fetch/waiting.ts'
export type { DescribedGroup, GroupPlace, GroupsRefusal, ResetAsk, Standing } from './groups/asks.ts'
export { type RetryRefusal, retryTopicsOf } from './groups/retries.ts'
export type { Parking } from './groups/groups.ts'
export { MemberPoll } from './groups/member-poll.ts'
export type { AppendedBatch, ProduceOutcome, ProduceRequest, RequestKey } from './produce/request.ts'
export { ProduceSession } from './produce/session.ts'
export type { Place } from './place.ts'
export type {
  AppendedRange,
  DeliveredPart,
  Delivery,
  DescribedQueue,
  HeldPart,
  PutAsk,
  QueuesRefusal,
  ReceiveAsk,
} from './queues/asks.ts'
export type { CronsRefusal, ShownCron } from './schedules/cron-schedules.ts'
export type { DuePlace, FoundScheduled, ScheduledName, SchedulesRefusal } from './schedules/asks.ts'
export { ScheduleSession } from './schedules/schedule-session.ts'
export type { FetchRefusal, PartitionResult, PlaceRefusal, ProduceRefusal } from './refusal.ts'
export type { Replica } from './replicas/replica.ts'
export { TopicRoute } from './replicas/routing.ts'
export type { BrokerSettings } from './start.ts'
export type { DescribedTransaction, OffsetsRefusal } from './transactions/asks.ts'
export { LateTransaction, type OneShotOutcome, runOneShot } from './transactions/one-shot.ts'
export type { TransactionHandle } from './transactions/transaction-handle.ts'
export type { TransactionsRefusal } from './transactions/transactions-refusal.ts'
