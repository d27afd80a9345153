export { CLOCK_SKEW_MAX_MS } from '../broker/index.ts'
export { clockFinding, type HostMeasurements } from './broker-findings.ts'
export { CAPACITIES, CAPACITY_NOTICE_SHARE, type ForwardedCounts } from './capacities.ts'
export { type HealthFindingCode, type HealthFindingDefinition, HEALTH_FINDING_CATALOGUE } from './catalogue.ts'
export type { HealthFinding } from './finding.ts'
export { HealthMonitor } from './health.ts'
export { type MetricAlertCode, METRIC_ALERT_CATALOGUE } from './trends.ts'
export {
  WEBHOOK_OUTCOMES,
  WEBHOOK_WARNING_CODES,
  type WebhookWarningCode,
  type WebhookMonitor,
  type WebhookOutcome,
} from './webhook-monitor.ts'
