// Registers the consumer group metrics. Each group is reported by its coordinator, and only recently used groups get
// their own series. See the README of core/broker/groups.

import type { Broker } from '../../../core/broker/index.ts'
import type { MetricLabels } from '../../../core/foundation/ports/index.ts'
import type { MetricsRegistry } from '../registry.ts'

type Sample = readonly [MetricLabels, number]

const STATES = ['empty', 'assigning', 'reconciling', 'stable'] as const

export function registerGroupMetrics(registry: MetricsRegistry, broker: Broker): void {
  const { groups } = broker
  const { lag, metrics } = groups
  registry.beforeScrape(() => lag.measure())
  registry.total('naru_group_rebalances_total', () => metrics.rebalances)
  registry.total('naru_group_commits_total', () => metrics.commits)
  registry.total('naru_group_fenced_total', () => metrics.fenced)
  registry.gauges('naru_groups', () => groupsByState(groups))
  registry.gauge('naru_groups_lag_records', () => lag.totalRecords)
  registry.gauges('naru_group_lag_records', () =>
    lag.lags.map(({ group, topic, records }): Sample => [{ group, topic }, records]),
  )
  registry.gauges('naru_group_lag_seconds', () => lagSeconds(broker))
  registry.gauges('naru_group_members', () => membersByGroup(groups))
  registry.totals('naru_group_lost_total', () =>
    [...groups.localGroups()]
      .filter(({ name }) => lag.isTracked(name))
      .map(({ name }): Sample => [{ group: name }, groups.unreadLosses.of(name)?.lost ?? 0]),
  )
  // These gauges let a dashboard show how many groups and offsets are missing from the per-group series.
  registry.gauge('naru_metrics_untracked', () => untrackedCount(groups), { kind: 'groups' })
  registry.gauge('naru_metrics_untracked', () => lag.untrackedLags, { kind: 'group_topics' })
  registry.gauge('naru_metrics_untracked', () => lag.unmeasured, { kind: 'group_offsets' })
}

/**
 * Counts groups by state. A state with no groups is reported as 0, because a series that disappears is hard to compare
 * over time.
 */
function groupsByState(groups: Broker['groups']): Sample[] {
  const counts = new Map<string, number>(STATES.map((state) => [state, 0]))
  for (const { state } of groups.localGroups()) counts.set(state, (counts.get(state) ?? 0) + 1)
  return [...counts].map(([state, count]) => [{ state }, count])
}

/**
 * Returns the age of the oldest unconsumed record of each tracked group. Omits a lagging group if no leader reported
 * the timestamp of that record. Reporting 0 instead would suggest that the group has caught up.
 */
function lagSeconds(broker: Broker): Sample[] {
  const { lag } = broker.groups
  const oldest = new Map<string, number>()
  for (const { group, appendedAt } of lag.unread) {
    oldest.set(group, Math.min(appendedAt, oldest.get(group) ?? Infinity))
  }
  const samples: Sample[] = []
  for (const { name } of broker.groups.localGroups()) {
    const groupLag = lag.isTracked(name) ? lag.of(name) : null
    const since = oldest.get(name)
    if (groupLag === null || (groupLag.records > 0 && since === undefined)) continue
    samples.push([{ group: name }, since === undefined ? 0 : Math.max(0, broker.nowMs() - since) / 1_000])
  }
  return samples
}

function membersByGroup(groups: Broker['groups']): Sample[] {
  const samples: Sample[] = []
  for (const { name, members } of groups.localGroups()) {
    if (groups.lag.isTracked(name)) samples.push([{ group: name }, members.size])
  }
  return samples
}

function untrackedCount(groups: Broker['groups']): number {
  let count = 0
  for (const { name } of groups.localGroups()) if (!groups.lag.isTracked(name)) count++
  return count
}
