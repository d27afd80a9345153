// Defines conditions that can be detected only by observing metrics over time. The alert rules detect them, but the
// health report does not. Like a health finding, each condition has a runbook page.

import type { HealthFindingDefinition } from './catalogue.ts'

export const METRIC_ALERT_CATALOGUE = {
  'backup-old': {
    severity: 'notice',
    means: 'The latest complete backup is more than 36 hours old. A restore would lose everything since then.',
    doNext:
      'Check the output and the API key of the scheduled backup, and run it again. ' +
      'After a restore, the age counts from the restored point, and the backups need a new location. ' +
      'Adjust the threshold of this rule if you do not back up daily.',
    prevent: 'Back up every day, and monitor the exit code of the command.',
  },
  'two-controllers': {
    severity: 'critical',
    means:
      'Two brokers with the same cluster ID have both reported being the controller for more than a minute. One of ' +
      'them is cut off from the quorum or runs on a copy of a data directory.',
    doNext:
      'Run `naru cluster status` against each broker (with `--server`) and compare the controllers. Stop any ' +
      'broker that runs on a copy. Otherwise restart the broker that disagrees with the majority of the voters.',
    prevent: "Never start a broker on a copy of another broker's data directory, and give each cluster its own secret.",
  },
  'unclean-election': {
    severity: 'critical',
    means:
      'An operator, or a power loss under `flush: os`, made an out-of-sync replica a partition leader. Acknowledged ' +
      'records that this replica did not have are lost.',
    doNext:
      "Search the new leader's log for the event `partition-recovered`. Its `lostFrom` field is the first lost " +
      'offset. Produce the lost records again from their source.',
    prevent:
      'Use a replication factor of 3 for important topics, and restart failed brokers with their existing disks.',
  },
  'controller-changes': {
    severity: 'warning',
    means:
      'There were more than five controller elections in the last hour. Each election delays topic changes and ' +
      'partition failover.',
    doNext:
      'Look for a voter with a slow disk (`naru_log_sync_seconds`), a stalled event loop (`naru_loop_stalls_total`) ' +
      'or an unreliable network.',
    prevent: 'Do not let voters share disks or CPU cores with other heavy workloads.',
  },
  'disk-full-soon': {
    severity: 'warning',
    means:
      'At the growth rate of the last two hours, a broker will run out of disk space and reject writes within four ' +
      'hours.',
    doNext:
      'Enlarge the volume, or run `naru topic list --sort bytes` to find the largest topics and lower their ' +
      'retention (see `naru topic alter --help`).',
    prevent: 'Set `retentionBytes` on topics that keep growing.',
  },
  'produce-errors': {
    severity: 'critical',
    means: 'More than 1% of produce requests fail with an HTTP 5xx status.',
    doNext:
      'Run `naru cluster health` to look for the cause. The metric `naru_refusals_total` counts failed ' +
      'requests by error code.',
    prevent: 'Alert on the early warnings `disk-low`, `under-replicated` and `budget-full`.',
  },
  'produce-slow': {
    severity: 'warning',
    means: 'The p99 latency of produce requests is above 500 ms.',
    doNext:
      'Find the bottleneck by comparing `naru_log_sync_seconds` (disk), `naru_loop_lag_seconds` (CPU) and ' +
      '`naru_replica_lag_seconds` (replication).',
    prevent: "Send records in batches, and keep the broker's CPU usage below 70%.",
  },
  'loop-stalls': {
    severity: 'warning',
    means:
      "A broker's event loop often stalls for more than 50 ms. Either one task runs for too long, or the process " +
      'does not get enough CPU time.',
    doNext:
      'Check `naru_loop_step_seconds`, which shows task durations by kind. If no task is slow, look for another ' +
      'process or a container limit that takes CPU time from the broker.',
    prevent: 'Give the broker a dedicated CPU core, and do not set a CPU limit on its container.',
  },
  'schedule-late': {
    severity: 'warning',
    means: 'Scheduled records are being delivered more than 10 seconds late (p99).',
    doNext: 'Run `naru cluster health` to check that the destination partitions accept writes.',
    prevent: 'Spread out delivery times. If very many records are due in the same second, some are delivered late.',
  },
} as const satisfies Readonly<Record<string, HealthFindingDefinition>>

export type MetricAlertCode = keyof typeof METRIC_ALERT_CATALOGUE
