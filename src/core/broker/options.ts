// The ports and settings with which a broker is started.

import type { BufferFreeing, MemoryBudgets, StateBudgets } from '../foundation/base/index.ts'
import type { SkipIndexShape } from '../storage/log/index.ts'
import type { ClusterImage, TopicDefaults } from '../cluster/metadata/index.ts'
import type { BrokerClusterOptions, FeatureUpgradePolicy } from '../cluster/membership/index.ts'
import type {
  Clock,
  Codec,
  CronEvaluator,
  Disk,
  EventLogger,
  Meter,
  PushSender,
  Random,
} from '../foundation/ports/index.ts'
import type { ArchiveStorageOptions } from '../services/archive/index.ts'
import type { ScrubSettings } from '../data/repair/index.ts'

export interface BrokerOptions {
  disk: Disk
  /** Overwrites half of the journal of `disk`, if it has one. Two calls erase everything that was written before them. */
  eraseJournalHalf?: (() => Promise<void>) | undefined
  clock: Clock
  random: Random
  codec: Codec
  meter: Meter
  events: EventLogger
  /** Frees received buffers as soon as they have no owner. If absent, they are left to the garbage collector. */
  freeing?: BufferFreeing
  /** Evaluates cron expressions. If absent, schedules can repeat only at fixed intervals. */
  cronTimes?: CronEvaluator
  /** Sends the outgoing HTTP requests of push queues. If absent, every push URL is denied. */
  pushSender?: PushSender
  settings: BrokerSettings
  /** The cluster configuration. Absent for a standalone broker. */
  cluster?: BrokerClusterOptions
  /**
   * Terminates the process after a failed sync, or in any other state in which the broker could acknowledge data that
   * is not stored. Returns only in tests.
   */
  halt: (why: string, error: unknown) => void
  /** Number of bytes by which the metadata log must grow to trigger a snapshot. Defaults to 16 MiB. */
  metadataSnapshotBytes?: number
  /** Number of bytes by which a `__schedules` partition must grow to trigger a snapshot of its state. */
  scheduleSnapshotBytes?: number
  /** Overrides the size of the recent-writes cache, for tests. */
  recentBytesMax?: number
  /** Overrides the size from which batches are written and cached without a copy, for tests. */
  directBytesMin?: number
}

export interface BrokerSettings {
  /** Whether producing to a nonexistent topic creates the topic. */
  autoCreateTopics: boolean
  /** Default settings for new topics. */
  topicDefaults: TopicDefaults
  /** Files in the data folder that belong to the edge layer, such as the lock file. */
  foreignFiles: readonly string[]
  /** Maximum number of groups with their own metric series. Defaults to 100. */
  trackedGroupsMax?: number
  /** Maximum number of open partitions on this broker. Defaults to 50,000. */
  partitionsMax?: number
  /** The number of partitions from which a standalone broker opens its topics after it is ready. Defaults to 500. */
  deferredPartitionsMin?: number
  /**
   * The total rate limit for all replicas that are catching up or being moved. There is no limit if it is 0 or absent.
   */
  replicationBytesPerS?: number
  /** The memory of the host or container, which the budgets follow. Unlimited by default. */
  memoryBytes?: number
  /** The size of the largest request body, which must fit in the budget for request bodies. */
  requestBytesMax?: number
  /** Overrides single budgets, for tests. */
  budgets?: Partial<StateBudgets & MemoryBudgets>
  /** Overrides the block size and the hash size of the skip index, for tests. */
  skipIndexShape?: SkipIndexShape
  /** Overrides the size of the pieces of a batch map, for tests. */
  batchPieceBytes?: number
  /** Overrides the maximum number of indexed keys in one partition, for tests. */
  indexedKeysPerPartitionMax?: number
  indexedKeysMax?: number
  /** Settings for the background verification of log checksums. If absent, that verification is disabled. */
  scrub?: ScrubSettings
  /** The object storage to which closed segments are copied. If absent, archiving is disabled. */
  archive?: ArchiveStorageOptions
  /**
   * Controls when the feature level is raised automatically. The default, `lone`, raises it only if this broker forms
   * the cluster or is its only member.
   */
  raisePolicy?: FeatureUpgradePolicy
  /**
   * Returns the reason why the host will refuse to serve with this metadata, or null. The broker asks before it raises
   * the level at startup, so that a refused start leaves the data folder usable by its former version.
   */
  findStartRefusal?: (image: ClusterImage) => string | null
}
