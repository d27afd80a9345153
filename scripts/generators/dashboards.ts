// Generates the Grafana dashboards in scripts/deploy/grafana from the metrics catalogue. The type, name and help text
// of a metric determine the query, unit and description of its panel.
//
// `bun scripts/generators/dashboards.ts` writes the files. One test checks that they are up to date, and another runs every
// panel's query against a Prometheus server that has scraped a cluster.

import {
  DashboardBuilder,
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  RowBuilder,
} from '@grafana/grafana-foundation-sdk/dashboard'
import { ReduceDataOptionsBuilder } from '@grafana/grafana-foundation-sdk/common'
import { DataqueryBuilder } from '@grafana/grafana-foundation-sdk/prometheus'
import { PanelBuilder as StatBuilder } from '@grafana/grafana-foundation-sdk/stat'
import { PanelBuilder as TimeseriesBuilder } from '@grafana/grafana-foundation-sdk/timeseries'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { METRIC_CATALOGUE, getMetricFamily, type MetricName } from '../../src/edge/metrics/catalogue.ts'

export interface DashboardPanel {
  readonly title: string
  readonly expr: string
  readonly unit: string
  /** Labels that distinguish the lines of the graph. If empty, the panel shows a single number. */
  readonly by: readonly string[]
}

const LABEL_SELECTOR = '{job="naru", instance=~"$instance"}'
const DATASOURCE = { type: 'prometheus', uid: '$datasource' }
const PANEL_HEIGHT = 7
const NUMBER_HEIGHT = 4
/** Width of a graph panel in grid columns. A dashboard has 24 columns. */
const PANEL_WIDTH = 8
const NUMBER_WIDTH = 4

/** Defines a graph of one metric. Values are aggregated across brokers unless `by` includes `instance`. */
function panel(title: string, family: MetricName, ...by: string[]): DashboardPanel {
  const { type } = getMetricFamily(family)
  const labels = by.join(', ')
  const isTime = family.endsWith('_seconds')
  if (type === 'counter') {
    const unit = family.endsWith('_bytes_total') ? 'binBps' : 'cps'
    return { title, by, unit, expr: `sum by (${labels}) (rate(${family}${LABEL_SELECTOR}[$__rate_interval]))` }
  }
  if (type === 'gauge') {
    const unit = isTime ? 's' : family.endsWith('_bytes') ? 'bytes' : 'short'
    return { title, by, unit, expr: `${isTime ? 'max' : 'sum'} by (${labels}) (${family}${LABEL_SELECTOR})` }
  }
  const le = [...by, 'le'].join(', ')
  const rate = `rate(${family}_bucket${LABEL_SELECTOR}[$__rate_interval])`
  return { title, by, unit: 's', expr: `histogram_quantile(0.99, sum by (${le}) (${rate}))` }
}

/** Defines a graph of the fraction of a limit that is in use. */
function usagePanel(title: string, used: MetricName, limit: MetricName, ...by: string[]): DashboardPanel {
  const sum = (family: string): string => `sum by (${by.join(', ')}) (${family}${LABEL_SELECTOR})`
  return { title, by, unit: 'percentunit', expr: `${sum(used)} / ${sum(limit)}` }
}

/** Defines a graph of a mean duration, from a total time and a count. */
function meanTimePanel(title: string, seconds: MetricName, count: MetricName, ...by: string[]): DashboardPanel {
  return { title, by, unit: 's', expr: `${panel(title, seconds, ...by).expr} / ${panel(title, count, ...by).expr}` }
}

function statPanel(title: string, expr: string, unit = 'short'): DashboardPanel {
  return { title, by: [], unit, expr }
}

type Rows = Readonly<Record<string, readonly DashboardPanel[]>>

export const DASHBOARDS: Readonly<Record<string, Rows>> = {
  Overview: {
    Health: [
      statPanel('Brokers up', 'sum(up{job="naru"})'),
      statPanel('Firing alerts', 'count(ALERTS{alertname=~"Naru.+", alertstate="firing"}) or vector(0)'),
      statPanel('Offline partitions', `max(naru_partitions_offline${LABEL_SELECTOR})`),
      statPanel('Partitions below min ISR', `sum(naru_partitions_under_min_isr${LABEL_SELECTOR})`),
      statPanel('Corrupt partitions', `sum(naru_log_damaged_partitions${LABEL_SELECTOR})`),
      statPanel(
        'Highest disk usage',
        `1 - min(naru_disk_free_bytes${LABEL_SELECTOR} / naru_disk_size_bytes${LABEL_SELECTOR})`,
        'percentunit',
      ),
    ],
    'Traffic and resources': [
      panel('Records in', 'naru_produce_records_total', 'instance'),
      panel('Bytes in', 'naru_produce_bytes_total', 'instance'),
      panel('Requests by transport', 'naru_requests_total', 'transport'),
      panel('Records out', 'naru_fetch_records_total', 'instance'),
      panel('Bytes out', 'naru_fetch_bytes_total', 'via'),
      panel('Rejected requests by error code', 'naru_refusals_total', 'code'),
      panel('Request latency (p99)', 'naru_request_seconds', 'route'),
      panel('CPU usage (cores)', 'process_cpu_seconds_total', 'instance'),
      panel('Resident memory', 'process_resident_memory_bytes', 'instance'),
    ],
  },
  Topics: {
    'Busiest topics': [
      panel('Records in', 'naru_topic_produce_records_total', 'topic'),
      panel('Bytes in', 'naru_topic_produce_bytes_total', 'topic'),
      panel('Size on disk', 'naru_topic_log_bytes', 'topic'),
      panel('Records out', 'naru_topic_fetch_records_total', 'topic'),
      panel('Bytes out', 'naru_topic_fetch_bytes_total', 'topic'),
      panel('Resources without their own metric series', 'naru_metrics_untracked', 'kind'),
    ],
    'Consumer groups': [
      panel('Consumer lag (records)', 'naru_group_lag_records', 'group', 'topic'),
      panel('Consumer lag (time)', 'naru_group_lag_seconds', 'group'),
      panel('Members', 'naru_group_members', 'group'),
      panel('Total consumer lag (records)', 'naru_groups_lag_records', 'instance'),
      panel('Groups by state', 'naru_groups', 'state'),
      panel('Rebalances', 'naru_group_rebalances_total', 'instance'),
      panel('Offset commits', 'naru_group_commits_total', 'instance'),
      panel('Fenced members', 'naru_group_fenced_total', 'instance'),
    ],
    'Queues, schedules and transactions': [
      panel('Queue records by state', 'naru_queue_records', 'topic', 'queue', 'state'),
      panel('Age of the oldest queue record', 'naru_queue_oldest_seconds', 'topic', 'queue'),
      meanTimePanel('Mean wait of a job', 'naru_queue_wait_seconds_total', 'naru_queue_waits_total', 'topic', 'queue'),
      meanTimePanel('Mean run of a job', 'naru_queue_run_seconds_total', 'naru_queue_runs_total', 'topic', 'queue'),
      panel('Age of the longest-running job', 'naru_queue_oldest_lease_seconds', 'topic', 'queue'),
      panel('Completed queue records', 'naru_queue_completed_total', 'topic', 'queue'),
      panel('Merged jobs', 'naru_queue_merged_total', 'topic', 'queue'),
      panel('Failed queue deliveries', 'naru_queue_failed_total', 'topic', 'queue'),
      panel('Jobs removed without completing', 'naru_queue_removed_total', 'topic', 'queue', 'outcome'),
      panel('Unread records lost by groups', 'naru_group_lost_total', 'group'),
      panel('Notices about unfinished work', 'naru_work_notices', 'code'),
      panel('Queue records lost to retention', 'naru_queue_lost_total', 'topic', 'queue'),
      panel('Delayed jobs', 'naru_queue_delayed', 'topic', 'queue'),
      panel('Queue receivers', 'naru_queue_receivers', 'topic', 'queue'),
      panel('Full queues', 'naru_queue_full', 'topic', 'queue'),
      panel('Unattended queues', 'naru_queue_unattended', 'topic', 'queue'),
      panel('Failing queues', 'naru_queue_failing', 'topic', 'queue'),
      panel('Silence of workers that hold jobs', 'naru_queue_workers_silent_seconds', 'topic', 'queue'),
      panel('Paused queues', 'naru_queue_paused', 'topic', 'queue'),
      panel('Queues', 'naru_queues', 'instance'),
      panel('Push requests by outcome', 'naru_queue_push_requests_total', 'outcome'),
      panel('Push request duration (p99)', 'naru_queue_push_seconds', 'instance'),
      panel('Push requests in flight', 'naru_queue_push_in_flight', 'instance'),
      panel('Push endpoints that are down', 'naru_queue_push_down', 'topic', 'queue'),
      panel('Job results', 'naru_job_results_total', 'kind'),
      panel('Queues that cannot store results', 'naru_queue_results_blocked', 'topic', 'queue'),
      panel('Size of the attempt history', 'naru_attempt_history_bytes', 'instance'),
      panel('Entries dropped from the attempt history', 'naru_attempt_history_dropped_total', 'kind'),
      panel('Completed jobs left out of the history', 'naru_completions_unsampled_total', 'instance'),
      panel('Pending scheduled records', 'naru_schedule_pending', 'instance'),
      panel('Pending debounced records', 'naru_schedule_debounced', 'instance'),
      panel('Overdue scheduled records', 'naru_schedule_overdue', 'instance'),
      panel('Delivered scheduled records', 'naru_schedule_delivered_total', 'instance'),
      panel('Scheduled records dropped (topic deleted)', 'naru_schedule_dropped_total', 'instance'),
      panel('Scheduled delivery lateness (p99)', 'naru_schedule_lateness_seconds', 'instance'),
      panel('Open transactions', 'naru_transactions', 'state'),
      panel('Age of the oldest open transaction', 'naru_transactions_oldest_seconds', 'instance'),
      panel('Completed transactions by outcome', 'naru_transaction_ends_total', 'how'),
    ],
  },
  Brokers: {
    'Requests and consumers': [
      panel('Requests in flight', 'naru_http_in_flight', 'instance'),
      usagePanel('Connection limit usage', 'naru_http_connections', 'naru_http_connections_limit', 'instance'),
      panel('Request bytes received', 'naru_http_request_bytes_total', 'instance'),
      panel('Produced batches', 'naru_produce_batches_total', 'instance'),
      panel('Deduplicated produce retries', 'naru_produce_replayed_total', 'by'),
      panel('Waiting long-poll fetches', 'naru_fetch_waiting', 'instance'),
      panel('WebSocket connections', 'naru_push_sockets', 'instance'),
      panel('Event streams', 'naru_push_streams', 'instance'),
      panel('Subscriptions', 'naru_push_subscriptions', 'instance'),
      panel('Group members on WebSockets', 'naru_push_members', 'instance'),
      panel('Kafka connections', 'naru_kafka_connections', 'instance'),
      panel('Brokers without a Kafka listener', 'naru_kafka_listeners_missing', 'instance'),
      panel('Topics whose key order is at risk', 'naru_kafka_key_order_risks', 'instance'),
      panel('Topics with jobs in the wrong priority level', 'naru_priorities_misplaced', 'instance'),
      panel('Topics that declare too large records', 'naru_kafka_record_size_risks', 'instance'),
      panel('Shared transactional ids', 'naru_kafka_shared_ids', 'instance'),
      panel('HTTP requests by status', 'naru_http_requests_total', 'status'),
      panel('Rejected HTTP requests by error code', 'naru_http_refusals_total', 'code'),
      panel('HTTP request latency (p99)', 'naru_http_request_seconds', 'route'),
      panel('Kafka requests by name', 'naru_kafka_requests_total', 'api'),
      panel('Kafka connections ended by an error', 'naru_kafka_disconnects_total', 'instance'),
      panel('Slow subscribers', 'naru_push_slow_readers', 'instance'),
      panel('Bytes buffered for slow subscribers', 'naru_push_slow_bytes', 'instance'),
    ],
    Disk: [
      panel('Fsync latency (p99)', 'naru_log_sync_seconds', 'instance'),
      panel('Files synced', 'naru_log_synced_files_total', 'instance'),
      panel('Free disk space', 'naru_disk_free_bytes', 'instance'),
      panel('Minimum free space for writes', 'naru_disk_refuse_below_bytes', 'instance'),
      panel('Few inodes left', 'naru_disk_inodes_low', 'instance'),
      panel('Disk state', 'naru_disk_state', 'instance', 'state'),
      usagePanel('Write-ahead journal usage', 'naru_journal_used_bytes', 'naru_journal_size_bytes', 'instance'),
      usagePanel('Open log file limit usage', 'naru_log_open_files', 'naru_log_open_files_limit', 'instance'),
      panel('Repaired ranges', 'naru_log_repairs_total', 'instance'),
      panel('Bytes repaired', 'naru_log_repaired_bytes_total', 'instance'),
      panel('Bytes scrubbed', 'naru_scrub_bytes_total', 'instance'),
      {
        title: 'Time since the last completed scrub or the broker start',
        by: ['instance'],
        unit: 's',
        expr:
          `time() - max by (instance) (naru_scrub_last_completed_timestamp_seconds${LABEL_SELECTOR} > 0 ` +
          `or process_start_time_seconds${LABEL_SELECTOR})`,
      },
    ],
    Process: [
      panel('Event loop lag (p99)', 'naru_loop_lag_seconds', 'instance'),
      panel('Event loop task duration (p99)', 'naru_loop_step_seconds', 'kind'),
      panel('Event loop stalls over 50 ms', 'naru_loop_stalls_total', 'instance'),
      panel('Memory limit', 'naru_memory_limit_bytes', 'instance'),
      panel('Estimated memory by use', 'naru_memory_use_bytes', 'instance', 'use'),
      usagePanel('Memory pool usage', 'naru_budget_used_bytes', 'naru_budget_limit_bytes', 'instance', 'pool'),
      usagePanel('Limit usage', 'naru_limit_used', 'naru_limit_max', 'instance', 'limit'),
      usagePanel('Indexed keys', 'naru_indexed_keys', 'naru_indexed_keys_limit', 'instance'),
      panel('Key index memory', 'naru_key_index_bytes', 'instance'),
      usagePanel('Skip index usage', 'naru_skip_index_bytes', 'naru_skip_index_limit_bytes', 'instance'),
      panel('Records read to load key indexes', 'naru_key_index_scanned_records_total', 'instance'),
      panel('Runtime memory by kind', 'naru_memory_bytes', 'kind'),
      panel('Virtual memory', 'process_virtual_memory_bytes', 'instance'),
      usagePanel('File descriptor usage', 'process_open_fds', 'process_max_fds', 'instance'),
      panel('Log events by level', 'naru_log_events_total', 'level'),
      panel('SQS requests by action', 'naru_sqs_requests_total', 'action'),
      panel('SQS receives that hid a failure', 'naru_sqs_hidden_failures_total', 'instance'),
      panel('Webhook deliveries by outcome', 'naru_webhook_deliveries_total', 'outcome'),
      panel('Webhook warnings by code', 'naru_webhook_warnings_total', 'code'),
      panel('Webhooks that reject deliveries', 'naru_webhooks_rejecting', 'instance'),
      panel('Dropped audit log entries', 'naru_audit_lost_total', 'instance'),
      panel('Dropped trace spans', 'naru_traces_lost_total', 'instance'),
      panel('JIT compiler enabled', 'naru_jit_enabled', 'instance'),
      {
        title: 'Uptime',
        by: ['instance'],
        unit: 's',
        expr: `time() - max by (instance) (process_start_time_seconds${LABEL_SELECTOR})`,
      },
      {
        title: 'Clock offset from Prometheus',
        by: ['instance'],
        unit: 's',
        expr: `max by (instance) (naru_time_seconds${LABEL_SELECTOR} - timestamp(naru_time_seconds${LABEL_SELECTOR}))`,
      },
      {
        title: 'Time until TLS certificate expiry',
        by: ['instance'],
        unit: 's',
        expr: `max by (instance) (naru_tls_not_after_seconds${LABEL_SELECTOR}) - time()`,
      },
      panel('Metrics scrape duration (p99)', 'naru_metrics_scrape_seconds', 'instance'),
      panel('Metric series', 'naru_metrics_series', 'instance'),
    ],
  },
  Cluster: {
    Membership: [
      panel('Impaired brokers', 'naru_brokers_impaired', 'instance'),
      panel('Brokers', 'naru_cluster_brokers', 'instance', 'state'),
      panel('Versions', 'naru_build_info', 'version', 'bun'),
      panel('Broker IDs and racks', 'naru_broker_info', 'instance', 'broker', 'rack'),
      panel('Rack placement warnings', 'naru_rack_loss_risks', 'instance'),
      panel('Host placement warnings', 'naru_host_loss_risks', 'instance'),
      panel('Recoveries with possible loss', 'naru_partitions_recovered', 'instance'),
      panel('Moves that do not fit', 'naru_moves_blocked', 'instance'),
      panel('Age of the latest backup', 'naru_backup_age_seconds', 'instance'),
      panel('API keys that expire soon', 'naru_api_keys_expiring', 'instance'),
      panel('Unfinished restores', 'naru_restores_unfinished', 'instance'),
      panel('Feature level', 'naru_feature_level', 'instance', 'level'),
      panel('Inter-broker connections up', 'naru_peer_up', 'instance', 'peer'),
      panel('Rejected inter-broker connections', 'naru_peer_refused_total', 'reason'),
    ],
    Metadata: [
      panel('Has a controller', 'naru_raft_has_controller', 'instance'),
      panel('Is the controller', 'naru_raft_is_controller', 'instance'),
      panel('Voters', 'naru_raft_voters', 'instance'),
      panel('Target number of voters', 'naru_raft_voters_target', 'instance'),
      panel('Raft term', 'naru_raft_term', 'instance'),
      panel('Raft commit index', 'naru_raft_commit_index', 'instance'),
      panel('Topics', 'naru_topics', 'instance'),
    ],
    Partitions: [
      panel('Partition leaders per broker', 'naru_partitions_led', 'instance'),
      panel('Hot partitions', 'naru_partitions_hot', 'instance'),
      usagePanel('Partition limit usage', 'naru_partitions_held', 'naru_partitions_limit', 'instance'),
      panel('Under-replicated partitions', 'naru_partitions_under_replicated', 'instance'),
      panel('Follower lag (bytes)', 'naru_replica_lag_bytes', 'follower'),
      panel('Follower lag (time)', 'naru_replica_lag_seconds', 'follower'),
      panel('Bytes sent to followers', 'naru_replica_sent_bytes_total', 'follower'),
      panel('Bytes fetched from leaders', 'naru_replica_fetch_bytes_total', 'leader'),
      panel('ISR shrinks', 'naru_isr_shrinks_total', 'instance'),
      panel('ISR expansions', 'naru_isr_expands_total', 'instance'),
      panel('Leader elections', 'naru_leader_elections_total', 'kind'),
      panel('Reassignments in progress', 'naru_reassignments', 'instance'),
      panel('Reassignment bytes remaining', 'naru_reassignment_remaining_bytes', 'instance'),
      panel('Requests forwarded to remote leaders', 'naru_place_asked', 'instance'),
      panel('Streaming fetches from other brokers', 'naru_place_reads_served', 'instance'),
    ],
    Archive: [
      panel('Archive state', 'naru_archive_state', 'instance', 'state'),
      panel('Bytes pending upload', 'naru_archive_pending_bytes', 'instance'),
      panel('Age of the oldest pending upload', 'naru_archive_oldest_pending_seconds', 'instance'),
      panel('Bytes uploaded', 'naru_archive_uploaded_bytes_total', 'instance'),
      panel('Bytes downloaded', 'naru_archive_read_bytes_total', 'instance'),
      panel('Storage request latency (p99)', 'naru_archive_request_seconds', 'op', 'result'),
      panel('Block cache hits', 'naru_archive_cache_hits_total', 'instance'),
      panel('Block cache misses', 'naru_archive_cache_misses_total', 'instance'),
    ],
  },
}

/** Returns the names of the catalogue metrics that a PromQL expression references. */
export function findMetricsInQuery(expr: string): readonly MetricName[] {
  const names = [...expr.matchAll(/\b(?:naru|process)_\w+/g)].map(([name]) => name.replace(/_bucket$/, ''))
  return names.filter((name): name is MetricName => Object.hasOwn(METRIC_CATALOGUE, name))
}

function buildPanel({ title, expr, unit, by }: DashboardPanel): StatBuilder | TimeseriesBuilder {
  const isNumber = by.length === 0
  const query = new DataqueryBuilder()
    .refId('A')
    .expr(expr)
    .legendFormat(by.map((label) => `{{${label}}}`).join(' '))
  const about = findMetricsInQuery(expr).map((name) => getMetricFamily(name).help)
  const latest = new ReduceDataOptionsBuilder().calcs(['lastNotNull'])
  return (isNumber ? new StatBuilder().reduceOptions(latest) : new TimeseriesBuilder())
    .title(title)
    .description([...new Set(about)].join(' '))
    .datasource(DATASOURCE)
    .unit(unit)
    .height(isNumber ? NUMBER_HEIGHT : PANEL_HEIGHT)
    .span(isNumber ? NUMBER_WIDTH : PANEL_WIDTH)
    .withTarget(query)
}

function renderDashboard(title: string, rows: Rows): string {
  const dashboard = new DashboardBuilder(`Naru: ${title}`)
    .uid(`naru-${title.toLowerCase()}`)
    .tags(['naru'])
    .refresh('30s')
    .time({ from: 'now-1h', to: 'now' })
    .withVariable(new DatasourceVariableBuilder('datasource').label('Prometheus').type('prometheus'))
    .withVariable(
      new QueryVariableBuilder('instance')
        .label('Broker')
        .datasource(DATASOURCE)
        .query('label_values(naru_build_info{job="naru"}, instance)')
        .includeAll(true)
        .allValue('.*')
        .multi(true),
    )
  let id = 1
  for (const [name, panels] of Object.entries(rows)) {
    dashboard.withRow(new RowBuilder(name).id(id++))
    for (const one of panels) dashboard.withPanel(buildPanel(one).id(id++))
  }
  return `${JSON.stringify(dashboard.build(), null, 2)}\n`
}

/** Returns the JSON text of each dashboard, keyed by file path. */
export function renderDashboardFiles(): ReadonlyMap<string, string> {
  const files = Object.entries(DASHBOARDS).map(([title, rows]) => {
    const path = join(import.meta.dir, '../deploy/grafana', `naru-${title.toLowerCase()}.json`)
    return [path, renderDashboard(title, rows)] as const
  })
  return new Map(files)
}

if (import.meta.main) {
  for (const [path, text] of renderDashboardFiles()) {
    mkdirSync(join(path, '..'), { recursive: true })
    await Bun.write(path, text)
  }
}
