// Checks that the alert rules file matches the catalogue, that Prometheus accepts it, and that each alert fires only
// under its condition.

import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { alertName, ALERT_RULES, ALERT_RULES_PATH, renderAlertRules } from '../../../scripts/generators/rules.ts'
import { HEALTH_FINDING_CATALOGUE, METRIC_ALERT_CATALOGUE } from '../../../src/core/health/index.ts'
import { METRIC_CATALOGUE } from '../../../src/edge/metrics/catalogue.ts'
import { testRequiring } from '../../support/requirements.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

interface AlertScenario {
  /** The values of each series in promtool notation, one sample per minute. */
  readonly series: Readonly<Record<string, string>>
  readonly at: string
}

const singleSeriesScenario = (series: string, values: string, at = '15m'): AlertScenario => ({
  series: { [series]: values },
  at,
})
const slowHistogramScenario = (metric: string, labels: string, slowest: string): AlertScenario => {
  const of = (le: string): string => `${metric}_bucket{job="naru", instance="a", ${labels}le="${le}"}`
  return { series: { [of(slowest)]: '0x60', [of('+Inf')]: '0+60x60' }, at: '30m' }
}

/** The input series that make each alert fire. */
const FIRING_SCENARIOS: Readonly<Record<keyof typeof ALERT_RULES, AlertScenario>> = {
  'broker-down': singleSeriesScenario('up{job="naru", instance="a"}', '0x60'),
  'no-controller': singleSeriesScenario('naru_raft_has_controller{instance="a"}', '0x60'),
  'two-controllers': {
    series: { 'naru_raft_is_controller{instance="a"}': '1x60', 'naru_raft_is_controller{instance="b"}': '1x60' },
    at: '15m',
  },
  'controller-changes': singleSeriesScenario('naru_raft_term{instance="a"}', '1+1x60'),
  'partitions-offline': singleSeriesScenario('naru_partitions_offline{instance="a"}', '2x60'),
  'under-min-isr': singleSeriesScenario('naru_partitions_under_min_isr{instance="a"}', '1x60'),
  'under-replicated': {
    series: { 'naru_partitions_under_replicated{instance="a"}': '1x60', 'naru_reassignments{instance="a"}': '0x60' },
    at: '15m',
  },
  'unclean-election': singleSeriesScenario('naru_leader_elections_total{instance="a", kind="unclean"}', '0x5 1x60'),
  'voter-count-mismatch': {
    series: { 'naru_raft_voters{instance="a"}': '2x60', 'naru_raft_voters_target{instance="a"}': '3x60' },
    at: '15m',
  },
  'rack-loss-stops-writes': singleSeriesScenario('naru_rack_loss_risks{instance="a"}', '1x60', '30m'),
  'host-loss-stops-writes': singleSeriesScenario('naru_host_loss_risks{instance="a"}', '1x60', '30m'),
  'replica-stalled': {
    series: {
      'naru_replica_lag_seconds{instance="a", follower="2"}': '0+60x60',
      'naru_partitions_under_replicated{instance="a"}': '0x60',
    },
    at: '15m',
  },
  'broker-impaired': singleSeriesScenario('naru_brokers_impaired{instance="a"}', '1x60'),
  'peer-down': singleSeriesScenario('naru_peer_up{instance="a", peer="2"}', '0x60'),
  'partition-recovered': singleSeriesScenario('naru_partitions_recovered{instance="a"}', '1x60'),
  'move-blocked': singleSeriesScenario('naru_moves_blocked{instance="a"}', '1x60', '30m'),
  'backup-old': singleSeriesScenario('naru_backup_age_seconds{instance="a"}', '130000+60x60'),
  'key-expires': singleSeriesScenario('naru_api_keys_expiring{instance="a"}', '1x60'),
  'restore-unfinished': singleSeriesScenario('naru_restores_unfinished{instance="a"}', '1x60', '30m'),
  'kafka-listener-missing': singleSeriesScenario('naru_kafka_listeners_missing{instance="a"}', '1x60', '30m'),
  'priority-misplaced': singleSeriesScenario('naru_priorities_misplaced{instance="a"}', '1x60', '30m'),
  'kafka-key-order': singleSeriesScenario('naru_kafka_key_order_risks{instance="a"}', '1x60', '30m'),
  'kafka-record-size': singleSeriesScenario('naru_kafka_record_size_risks{instance="a"}', '1x60', '30m'),
  'kafka-id-shared': singleSeriesScenario('naru_kafka_shared_ids{instance="a"}', '1x60', '30m'),
  'upgrade-unfinished': {
    series: {
      'naru_feature_level{instance="a", level="known"}': '8x150',
      'naru_feature_level{instance="a", level="in_force"}': '7x150',
    },
    at: '150m',
  },
  'mixed-versions': {
    series: {
      'naru_build_info{instance="a", version="1"}': '1x150',
      'naru_build_info{instance="b", version="2"}': '1x150',
    },
    at: '150m',
  },
  'clock-off': singleSeriesScenario('naru_time_seconds{instance="a"}', '3600+60x60'),
  damaged: singleSeriesScenario('naru_log_damaged_partitions{instance="a"}', '1x60'),
  'disk-refusing': singleSeriesScenario('naru_disk_state{instance="a", state="refusing"}', '1x60'),
  'inodes-low': singleSeriesScenario('naru_disk_inodes_low{instance="a"}', '1x60'),
  'disk-low': singleSeriesScenario('naru_disk_state{instance="a", state="low"}', '1x60'),
  'archive-stuck': singleSeriesScenario('naru_archive_oldest_pending_seconds{instance="a"}', '900+60x60'),
  'disk-full-soon': {
    series: {
      'naru_disk_free_bytes{instance="a"}': '1000-1x150',
      'naru_disk_refuse_below_bytes{instance="a"}': '700x150',
    },
    at: '150m',
  },
  'partition-hot': singleSeriesScenario('naru_partitions_hot{instance="a"}', '1x60'),
  'descriptors-low': {
    series: {
      'process_open_fds{job="naru", instance="a"}': '900x60',
      'process_max_fds{job="naru", instance="a"}': '1000x60',
    },
    at: '15m',
  },
  'memory-low': {
    series: {
      'process_resident_memory_bytes{instance="a"}': '900x60',
      'naru_memory_limit_bytes{instance="a"}': '1000x60',
      'naru_memory_use_bytes{instance="a", use="key-indexes"}': '500x60',
      'naru_memory_use_bytes{instance="a", use="buffers"}': '50x60',
    },
    at: '15m',
  },
  'budget-full': {
    series: {
      'naru_budget_used_bytes{instance="a", pool="bodies"}': '95x60',
      'naru_budget_limit_bytes{instance="a", pool="bodies"}': '100x60',
    },
    at: '15m',
  },
  'limit-near': {
    series: {
      'naru_limit_used{instance="a", limit="topicsMax"}': '80x60',
      'naru_limit_max{instance="a", limit="topicsMax"}': '100x60',
    },
    at: '15m',
  },
  'jit-off': singleSeriesScenario('naru_jit_enabled{instance="a"}', '0x60'),
  'certificate-expires': singleSeriesScenario('naru_tls_not_after_seconds{instance="a"}', '86400x60'),
  'certificate-expired': singleSeriesScenario('naru_tls_not_after_seconds{instance="a"}', '60x60'),
  'sync-slow': slowHistogramScenario('naru_log_sync_seconds', '', '0.5'),
  'produce-errors': {
    series: {
      'naru_requests_total{instance="a", route="produce", status="5xx"}': '0+6x60',
      'naru_requests_total{instance="a", route="produce", status="2xx"}': '0+60x60',
    },
    at: '15m',
  },
  'produce-slow': slowHistogramScenario('naru_request_seconds', 'route="produce", ', '1'),
  'loop-stalls': singleSeriesScenario('naru_loop_stalls_total{instance="a"}', '0+60x60'),
  'group-stuck': {
    series: {
      'naru_group_lag_seconds{instance="a", group="g"}': '600+60x60',
      'naru_group_lag_records{instance="a", group="g", topic="t"}': '5x60',
    },
    at: '30m',
  },
  'queue-full': singleSeriesScenario('naru_queue_full{instance="a", topic="t", queue="q"}', '1x60'),
  'queue-records-lost': singleSeriesScenario('naru_queue_lost_total{instance="a", topic="t", queue="q"}', '0+1x60'),
  'work-overdue': singleSeriesScenario('naru_work_notices{instance="a", code="work-overdue"}', '1x60'),
  'writes-refused': singleSeriesScenario('naru_work_notices{instance="a", code="writes-refused"}', '1x60'),
  'work-deleted': singleSeriesScenario('naru_work_notices{instance="a", code="work-deleted"}', '1x60'),
  'erasure-overdue': singleSeriesScenario('naru_work_notices{instance="a", code="erasure-overdue"}', '1x60'),
  'harmful-change': singleSeriesScenario('naru_work_notices{instance="a", code="harmful-change"}', '1x60'),
  'work-at-risk': singleSeriesScenario('naru_work_notices{instance="a", code="work-at-risk"}', '1x60'),
  'work-lost': singleSeriesScenario('naru_work_notices{instance="a", code="work-lost"}', '1x60'),
  'group-idle': singleSeriesScenario('naru_work_notices{instance="a", code="group-idle"}', '1x60'),
  'delete-done-blocked': singleSeriesScenario('naru_work_notices{instance="a", code="delete-done-blocked"}', '1x60'),
  'queue-failing': singleSeriesScenario('naru_queue_failing{instance="a", topic="t", queue="q"}', '1x60'),
  'queue-workers-silent': singleSeriesScenario(
    'naru_queue_workers_silent_seconds{instance="a", topic="t", queue="q"}',
    '90x60',
  ),
  'queue-unattended': singleSeriesScenario('naru_queue_unattended{instance="a", topic="t", queue="q"}', '1x60'),
  'queue-dead': singleSeriesScenario('naru_queue_records{instance="a", topic="t", queue="q", state="dead"}', '1x60'),
  'push-endpoint-down': singleSeriesScenario('naru_queue_push_down{instance="a", topic="t", queue="q"}', '1x60'),
  'queue-results-blocked': singleSeriesScenario(
    'naru_queue_results_blocked{instance="a", topic="t", queue="q"}',
    '1x60',
  ),
  'webhook-rejecting': singleSeriesScenario('naru_webhooks_rejecting{instance="a"}', '1x60'),
  'transaction-hangs': singleSeriesScenario('naru_transactions_oldest_seconds{instance="a"}', '0+60x60'),
  'schedule-late': slowHistogramScenario('naru_schedule_lateness_seconds', '', '60'),
}

/** The series of a healthy broker. No alert may fire on them. */
const HEALTHY_SERIES: Readonly<Record<string, string>> = {
  'up{job="naru", instance="a"}': '1x150',
  'naru_raft_has_controller{instance="a"}': '1x150',
  'naru_raft_is_controller{instance="a"}': '1x150',
  'naru_raft_term{instance="a"}': '3x150',
  // A second cluster has its own controller and may run another version.
  'naru_raft_is_controller{instance="c"}': '1x150',
  'naru_build_info{instance="c", version="2"}': '1x150',
  'naru_partitions_offline{instance="a"}': '0x150',
  'naru_partitions_hot{instance="a"}': '0x150',
  'naru_partitions_under_min_isr{instance="a"}': '0x150',
  // Replicas that are being reassigned are expected to be out of sync.
  'naru_partitions_under_replicated{instance="a"}': '1x150',
  'naru_reassignments{instance="a"}': '1x150',
  'naru_leader_elections_total{instance="a", kind="unclean"}': '0x150',
  'naru_peer_up{instance="a", peer="2"}': '1x150',
  'naru_build_info{instance="a", version="1"}': '1x150',
  'naru_time_seconds{instance="a"}': '1+60x150',
  'naru_log_damaged_partitions{instance="a"}': '0x150',
  'naru_disk_state{instance="a", state="refusing"}': '0x150',
  'naru_disk_state{instance="a", state="low"}': '0x150',
  'naru_disk_free_bytes{instance="a"}': '1000x150',
  'naru_disk_refuse_below_bytes{instance="a"}': '700x150',
  'process_open_fds{job="naru", instance="a"}': '100x150',
  'process_max_fds{job="naru", instance="a"}': '1000x150',
  // Other processes on the same host must not trigger alerts.
  'process_open_fds{job="node", instance="a"}': '1000x150',
  'process_max_fds{job="node", instance="a"}': '1000x150',
  'naru_budget_used_bytes{instance="a", pool="recent-writes"}': '100x150',
  'naru_budget_limit_bytes{instance="a", pool="recent-writes"}': '100x150',
  'naru_jit_enabled{instance="a"}': '1x150',
  'naru_tls_not_after_seconds{instance="a"}': '9000000x150',
  'naru_requests_total{instance="a", route="produce", status="2xx"}': '0+60x150',
  'naru_requests_total{instance="a", route="fetch", status="5xx"}': '0+60x150',
  'naru_loop_stalls_total{instance="a"}': '0+1x150',
  // This group lags but is catching up.
  'naru_group_lag_seconds{instance="a", group="g"}': '900x150',
  'naru_group_lag_records{instance="a", group="g", topic="t"}': '10000-10x150',
  'naru_queue_records{instance="a", topic="t", queue="q", state="dead"}': '0x150',
  'naru_queue_records{instance="a", topic="t", queue="q", state="backlog"}': '20000x150',
  // A busy queue holds many jobs without being full.
  'naru_queue_records{instance="a", topic="t", queue="q", state="ready"}': '1000000x150',
  'naru_queue_records{instance="a", topic="t", queue="q", state="leased"}': '50000x150',
  'naru_queue_records{instance="a", topic="t", queue="q", state="waiting"}': '1000000x150',
  'naru_queue_full{instance="a", topic="t", queue="q"}': '0x150',
  'naru_transactions_oldest_seconds{instance="a"}': '30x150',
}

/** Brokers `a` and `b` belong to one cluster, and broker `c` to another. */
const BROKER_INFO_SERIES: Readonly<Record<string, string>> = {
  'naru_broker_info{instance="a", cluster_id="one"}': '1x150',
  'naru_broker_info{instance="b", cluster_id="one"}': '1x150',
  'naru_broker_info{instance="c", cluster_id="two"}': '1x150',
}

const toInputSeries = (series: Readonly<Record<string, string>>): object[] =>
  Object.entries({ ...BROKER_INFO_SERIES, ...series }).map(([name, values]) => ({ series: name, values }))

async function promtool(...args: string[]): Promise<string> {
  const child = Bun.spawn(['promtool', ...args], { stdout: 'pipe', stderr: 'pipe' })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  return code === 0 ? 'good' : out + err
}

test('every health check has an alert rule that uses existing metrics, and the Prometheus rules file is current', async () => {
  expect(Object.keys(ALERT_RULES).sort()).toEqual(
    [...Object.keys(HEALTH_FINDING_CATALOGUE), ...Object.keys(METRIC_ALERT_CATALOGUE)].sort(),
  )
  for (const { expr } of Object.values(ALERT_RULES)) {
    for (const [name] of expr.matchAll(/(?:naru|process)_[a-z_]+/g)) {
      expect(Object.keys(METRIC_CATALOGUE)).toContain(name.replace(/_bucket$/, ''))
    }
  }
  expect(Bun.YAML.parse(await Bun.file(ALERT_RULES_PATH).text())).toEqual(Bun.YAML.parse(renderAlertRules()))
})

test('every aggregation in an alert rule groups by cluster_id or instance', () => {
  for (const { expr } of Object.values(ALERT_RULES)) {
    for (const [aggregation] of expr.matchAll(/\b(?:sum|max|min|avg|count)(?: by \([^)]*\)|\()/g))
      expect(aggregation).toMatch(/cluster_id|instance/)
  }
})

testRequiring('promtool')('promtool accepts the Prometheus rules file and the example configuration', async () => {
  expect(await promtool('check', 'rules', ALERT_RULES_PATH)).toBe('good')
  const config = join(ALERT_RULES_PATH, '../prometheus.yml')
  expect(await promtool('check', 'config', config)).toBe('good')
})

testRequiring('promtool')(
  'each alert fires under its condition, and no alert fires for a healthy broker',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'naru-alerts-'))
    const firing = Object.entries(FIRING_SCENARIOS).map(([code, { series, at }]) => ({
      interval: '1m',
      input_series: toInputSeries(series),
      promql_expr_test: [
        {
          expr: `count(ALERTS{alertname="${alertName(code)}", alertstate="firing"})`,
          eval_time: at,
          exp_samples: [{ labels: '{}', value: 1 }],
        },
      ],
    }))
    const quiet = {
      interval: '1m',
      input_series: toInputSeries(HEALTHY_SERIES),
      promql_expr_test: ['20m', '140m'].map((at) => ({
        expr: 'ALERTS{alertstate="firing"}',
        eval_time: at,
        exp_samples: [],
      })),
    }
    // JSON is valid YAML.
    const save = async (name: string, content: object): Promise<string> => {
      await Bun.write(join(folder, name), JSON.stringify(content))
      return join(folder, name)
    }
    const paths = [await save('quiet.yml', { rule_files: [ALERT_RULES_PATH], tests: [quiet] })]
    // No rule depends on an alert, so a scenario need not evaluate the other alerts.
    const { groups } = Bun.YAML.parse(await Bun.file(ALERT_RULES_PATH).text())
    for (const [i, code] of Object.keys(FIRING_SCENARIOS).entries()) {
      const isNeeded = ({ alert }) => alert === undefined || alert === alertName(code)
      const rules = await save(`${code}.rules`, {
        groups: groups.map((group) => ({ ...group, rules: group.rules.filter(isNeeded) })),
      })
      paths.push(await save(`${code}.yml`, { rule_files: [rules], tests: [firing[i]] }))
    }
    expect(await promtool('test', 'rules', ...paths)).toBe('good')
    rmSync(folder, { recursive: true })
  },
  TEST_TIMEOUT_MS,
)
