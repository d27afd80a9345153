// The services and state that the handlers of all connections share.

import {
  limits,
  MemoryPool,
  type TopicId,
  WeightedSemaphore,
  type Partitioner,
} from '../../../../core/foundation/base/index.ts'
import type { TopicDefaults } from '../../../../core/cluster/metadata/index.ts'
import type { Replica } from '../../../../core/data/replicas/index.ts'
import type { Clock, EventLogger, Random, Meter } from '../../../../core/foundation/ports/index.ts'
import type { AuditLog, RequestAuthenticator } from '../../../auth/index.ts'
import { type Broker, OperationRecorder } from '../../../operations/index.ts'
import { ConvertedRanges } from '../records/converted-ranges.ts'
import { InboundConverterPool } from '../records/inbound-batch.ts'
import { OutboundBatchWriter } from '../records/outbound-batch.ts'
import type { TimestampRange } from '../records/timestamp-search.ts'
import type { KnownGaps } from './known-gaps.ts'
import { TopicPatterns } from './topic-patterns.ts'
import { CommitAudit } from './commit-audit.ts'

export interface HandlerDeps {
  readonly broker: Broker
  readonly gate: RequestAuthenticator
  readonly audit: AuditLog | null
  readonly meter: Meter
  readonly clock: Clock
  readonly random: Random
  readonly events: EventLogger
  readonly topicDefaults: TopicDefaults
  readonly fetchCompression: 'none' | 'gzip' | 'zstd'
  /** The partitioner of the topics that clients create without naming one. */
  readonly partitioner?: Partitioner
}

export interface HandlerContext extends HandlerDeps {
  readonly recorder: OperationRecorder
  /** Null without an audit log. */
  readonly commitAudit: CommitAudit | null
  readonly inbound: InboundConverterPool
  readonly outbound: OutboundBatchWriter
  readonly converted: ConvertedRanges
  /** The compressed form of each chunk, which the consumers of a converted range share. */
  readonly compressedChunks: WeakMap<Uint8Array, Promise<Uint8Array[]>>
  readonly sessionMemory: WeightedSemaphore
  /** The bytes by which unacknowledged batches exceed the compressed form in which they arrived. */
  readonly expansionMemory: WeightedSemaphore
  /** The responses that are being built or have not been sent. Stalled Kafka clients cannot use up those of HTTP. */
  readonly responseMemory: MemoryPool
  /** The changes in flight that turn on a topic's `kafkaProducers` setting. */
  readonly topicMarks: Map<TopicId, Promise<unknown>>
  /** The member ids that have been issued but have not joined yet, oldest first. */
  readonly invitations: Set<string>
  readonly patterns: TopicPatterns
  /** For each partition, the ranges of committed and of uncommitted reads. A change of the timestamp type discards them. */
  readonly timestampRanges: WeakMap<Replica, { timestampType: string; byIsolation: TimestampRange[][] }>
  /** For each partition, the gaps of committed and of uncommitted reads. */
  readonly knownGaps: WeakMap<Replica, readonly [KnownGaps, KnownGaps]>
  /** When `kafka-commit-denied` was last logged. */
  denialLoggedAtMs: number
  /** When a Metadata request first found each fenced broker, by id. */
  readonly departures: Map<number, { readonly brokerEpoch: number; readonly atMs: number }>
}

export function createHandlerContext(deps: HandlerDeps): HandlerContext {
  const { budgets } = deps.broker
  return {
    ...deps,
    recorder: new OperationRecorder('kafka', deps),
    commitAudit: deps.audit && new CommitAudit(),
    inbound: new InboundConverterPool(deps.broker.codec),
    outbound: new OutboundBatchWriter(deps.broker.codec),
    converted: new ConvertedRanges(deps.clock),
    compressedChunks: new WeakMap(),
    sessionMemory: new WeightedSemaphore('Kafka fetch sessions', budgets.kafkaFetchSessionsBytesMax),
    expansionMemory: new WeightedSemaphore('expanded Kafka batches', budgets.kafkaExpansionBytesMax),
    denialLoggedAtMs: -Infinity,
    departures: new Map(),
    responseMemory: new MemoryPool(budgets.kafkaResponseBytesMax, deps.clock, limits.KAFKA_STALL_MS),
    topicMarks: new Map(),
    invitations: new Set(),
    patterns: new TopicPatterns(),
    knownGaps: new WeakMap(),
    timestampRanges: new WeakMap(),
  }
}
