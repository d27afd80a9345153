// Registers the replication metrics: follower lag, ISR changes, leader elections and reassignments. Lag is measured
// once per scrape on the leader, because a follower that is down cannot report its own lag.

import type { Broker } from '../../core/broker/index.ts'
import { ELECTION_KINDS } from '../../core/data/replicas/index.ts'
import type { ReplicationStatus } from '../../core/data/replication/index.ts'
import type { MetricLabels } from '../../core/foundation/ports/index.ts'
import type { MetricsRegistry } from './registry.ts'

export function registerReplicationMetrics(registry: MetricsRegistry, broker: Broker): void {
  let status: ReplicationStatus | null = null
  registry.beforeScrape(async () => {
    status = await broker.measureReplication()
  })
  const { throughput } = broker
  registry.gauge('naru_log_damaged_partitions', () => status?.damagedCount ?? 0)
  registry.gauges('naru_replica_lag_bytes', () => samplesByBroker('follower', status?.lags, ({ bytes }) => bytes))
  registry.gauges('naru_replica_lag_seconds', () => samplesByBroker('follower', status?.lags, ({ ms }) => ms / 1000))
  registry.totals('naru_replica_sent_bytes_total', () =>
    samplesByBroker('follower', status?.sentBytes, (bytes) => bytes),
  )
  registry.totals('naru_replica_fetch_bytes_total', () =>
    samplesByBroker('leader', status?.fetchedBytes, (bytes) => bytes),
  )
  registry.total('naru_isr_shrinks_total', () => throughput.isrShrinks)
  registry.total('naru_isr_expands_total', () => throughput.isrExpands)
  for (const kind of ELECTION_KINDS)
    registry.total('naru_leader_elections_total', () => throughput.elections[kind], { kind })
  registry.gauge('naru_reassignment_remaining_bytes', () => status?.movingBytes ?? 0)
}

function samplesByBroker<Value>(
  label: string,
  values: ReadonlyMap<number, Value> | undefined,
  read: (value: Value) => number,
): (readonly [MetricLabels, number])[] {
  return Array.from(values ?? [], ([nodeId, value]) => [{ [label]: String(nodeId) }, read(value)])
}
