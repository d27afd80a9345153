// Registers the broker's statistics as metrics. Each value is read from the broker during a scrape, so these metrics
// cost nothing between scrapes.

import type { Broker } from '../../core/broker/index.ts'
import { DELIVERY_MODES } from '../../core/data/replicas/index.ts'
import type { MetricLabels } from '../../core/foundation/ports/index.ts'
import { registerGroupMetrics } from './coordinators/group-metrics.ts'
import { registerQueueMetrics } from './coordinators/queue-metrics.ts'
import { PartitionStateCounter } from './partition-counts.ts'
import { registerReplicationMetrics } from './replication-metrics.ts'
import type { MetricsRegistry } from './registry.ts'
import { registerScheduleMetrics } from './coordinators/schedule-metrics.ts'
import { registerTopicMetrics } from './busiest-topic-selector.ts'
import { registerTransactionMetrics } from './coordinators/transaction-metrics.ts'

const DISK_STATES = ['ok', 'low', 'refusing'] as const

/** Broker properties that are constant for the life of the process. Most are exported as labels. */
export interface StaticBrokerInfo {
  readonly version: string
  readonly commit: string
  readonly bun: string
  readonly rack: string
  readonly featureLevelNewest: number
  /** Maximum number of topics that get their own metric series. The same limit applies to queues. */
  readonly trackedNamesMax: number
}

/** Registers all metrics that are read from the broker. Call it once, after the broker has been created. */
export function registerBrokerMetrics(registry: MetricsRegistry, broker: Broker, facts: StaticBrokerInfo): void {
  const { version, commit, bun, rack, featureLevelNewest, trackedNamesMax } = facts
  const { clusterId, nodeId } = broker.identity
  registry.gauge('naru_build_info', () => 1, { version, commit, bun })
  registry.gauge('naru_broker_info', () => 1, { cluster_id: clusterId, broker: String(nodeId), rack })
  registry.gauge('naru_feature_level', () => featureLevelNewest, { level: 'known' })
  registry.gauge('naru_feature_level', () => broker.image.featureLevel, { level: 'in_force' })
  registry.gauge('naru_time_seconds', () => (broker.nowMs() + broker.hostClockAheadMs) / 1_000)
  registry.gauge('naru_indexed_keys', () => broker.keyIndexTotals.keys)
  registry.gauge('naru_indexed_keys_limit', () => broker.keyIndexTotals.keysMax)
  registry.gauge('naru_key_index_bytes', () => broker.keyIndexTotals.bytes)
  registry.total('naru_key_index_scanned_records_total', () => broker.keyIndexTotals.scannedRecords)
  registry.gauge('naru_fetch_waiting', () => broker.status.waiters)
  registerThroughputMetrics(registry, broker)
  registerDiskMetrics(registry, broker)
  registerClusterMetrics(registry, broker)
  registerReplicationMetrics(registry, broker)
  registerTopicMetrics(registry, broker, trackedNamesMax)
  registerGroupMetrics(registry, broker)
  registerTransactionMetrics(registry, broker)
  registerQueueMetrics(registry, broker, trackedNamesMax)
  registerScheduleMetrics(registry, broker)
}

/** Registers the counters of produced and fetched records and bytes. They exclude internal topics. */
function registerThroughputMetrics(registry: MetricsRegistry, { throughput }: Broker): void {
  registry.total('naru_produce_records_total', () => throughput.producedRecords)
  registry.total('naru_produce_bytes_total', () => throughput.producedBytes)
  registry.total('naru_produce_batches_total', () => throughput.producedBatches)
  registry.total('naru_fetch_records_total', () => throughput.fetchedRecords)
  for (const via of DELIVERY_MODES)
    registry.total('naru_fetch_bytes_total', () => throughput.fetchedBytes[via], { via })
  registry.total('naru_produce_replayed_total', () => throughput.replayedBySequence, { by: 'sequence' })
}

function registerDiskMetrics(registry: MetricsRegistry, broker: Broker): void {
  const disk = (): Broker['status']['disk'] => broker.status.disk
  registry.gauge('naru_disk_free_bytes', () => disk().freeBytes)
  registry.gauge('naru_disk_size_bytes', () => disk().totalBytes)
  registry.gauge('naru_disk_refuse_below_bytes', () => disk().freeBytesMin)
  registry.gauge('naru_disk_inodes_low', () => (disk().scarceInodes === null ? 0 : 1))
  for (const state of DISK_STATES)
    registry.gauge('naru_disk_state', () => (diskState(disk()) === state ? 1 : 0), { state })
}

/**
 * Returns `low` if free space is below the soft limit. Returns `refusing` if it is below the hard limit, in which case
 * produce requests are rejected. See `DiskSpaceMonitor`.
 */
function diskState({ level, isLow }: Broker['status']['disk']): (typeof DISK_STATES)[number] {
  if (level === 'ok') return 'ok'
  return isLow ? 'refusing' : 'low'
}

/**
 * Registers the cluster metrics, most of which come from this broker's metadata. Only the controller reports offline
 * partitions and reassignments, so that a sum across brokers is correct.
 */
function registerClusterMetrics(registry: MetricsRegistry, broker: Broker): void {
  const { nodeId } = broker.identity
  const isController = (): boolean => broker.member.controller === nodeId
  registry.gauges('naru_backup_age_seconds', () => {
    const { backedUpAt } = broker.image
    return backedUpAt === null ? [] : [[{}, Math.max(0, broker.nowMs() - backedUpAt) / 1_000]]
  })
  registry.gauge('naru_topics', () => broker.image.topicCount)
  const partitions = new PartitionStateCounter(broker)
  registry.beforeScrape(() => partitions.measure())
  registry.gauge('naru_partitions_held', () => partitions.latest.held)
  registry.gauge('naru_partitions_led', () => partitions.latest.led)
  registry.gauge('naru_partitions_under_min_isr', () => partitions.latest.underMinIsr)
  registry.gauge('naru_partitions_under_replicated', () => partitions.latest.underReplicated)
  registry.gauge('naru_partitions_offline', () => (isController() ? partitions.latest.offline : 0))
  registry.gauge('naru_reassignments', () => (isController() ? partitions.latest.moving : 0))
  registry.gauges('naru_cluster_brokers', () => brokersByState(broker))
  registry.gauge('naru_raft_has_controller', () => (broker.member.controller === null ? 0 : 1))
  registry.gauge('naru_raft_is_controller', () => (isController() ? 1 : 0))
  registry.gauge('naru_raft_voters', () => broker.member.voters.length)
  registry.gauge('naru_raft_term', () => broker.status.raft?.term ?? Number.NaN)
  registry.gauge('naru_raft_commit_index', () => broker.status.raft?.commitIndex ?? Number.NaN)
}

function brokersByState({ image }: Broker): (readonly [MetricLabels, number])[] {
  let live = 0
  let fenced = 0
  for (const { isFenced } of image.brokers()) {
    if (isFenced) fenced++
    else live++
  }
  return [
    [{ state: 'live' }, live],
    [{ state: 'fenced' }, fenced],
  ]
}
