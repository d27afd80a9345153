// Builds the API's health report from the findings that the core detects.

import { type HealthFinding, HEALTH_FINDING_CATALOGUE } from '../../../core/health/index.ts'
import { formatShortTransactionId } from '../transaction-handle.ts'
import { groupFindingsByRootCause, findingScope } from './causes.ts'
import type { HealthEntryView, HealthFindingView, HealthReportView } from './health-schema.ts'

export {
  type HealthEntryView,
  type HealthFindingView,
  HealthReportSchema,
  type HealthReportView,
} from './health-schema.ts'

export function findingView({
  code,
  subject,
  what,
  doNext,
  sinceMs,
  waitingForBrokers,
}: HealthFinding): HealthEntryView {
  const { partitions, transaction, ...plain } = subject
  const about = {
    ...plain,
    ...(partitions === undefined ? null : { partitions: [...partitions] }),
    ...(transaction === undefined ? null : { transaction: formatShortTransactionId(transaction) }),
  }
  return {
    code,
    severity: HEALTH_FINDING_CATALOGUE[code].severity,
    subject: about,
    ...(sinceMs === undefined ? null : { since: new Date(sinceMs).toISOString() }),
    what,
    doNext: fillRemedyPlaceholders(about, doNext ?? HEALTH_FINDING_CATALOGUE[code].doNext),
    runbook: `/docs/runbooks/${code}`,
    ...(waitingForBrokers === undefined ? null : { waitingForBrokers: [...waitingForBrokers] }),
  }
}

/**
 * Replaces the placeholders in a remedy with the finding's subject, so that its commands can be pasted as is. See
 * `HealthFindingDefinition.doNext`.
 */
function fillRemedyPlaceholders(subject: HealthFindingView['subject'], doNext: string): string {
  const { broker, topic, partitions, offset, group, queue, transaction } = subject
  const names = {
    BROKER: broker,
    TOPIC: topic,
    PARTITION: partitions?.[0],
    OFFSET: offset,
    GROUP: group,
    QUEUE: queue,
    TRANSACTION: transaction,
  }
  return doNext.replaceAll(/BROKER|TOPIC|PARTITION|OFFSET|GROUP|QUEUE|TRANSACTION/g, (placeholder) =>
    String(names[placeholder as keyof typeof names] ?? placeholder),
  )
}

/**
 * Sorts the findings, groups them by cause and derives the status. If `isVisible` returns false for a finding, it is
 * omitted from the lists but still affects the status. Notices are listed separately and never affect it.
 */
export function healthReport(
  entries: readonly HealthEntryView[],
  reporter: Pick<HealthReportView, 'broker' | 'version' | 'now'>,
  isVisible: (entry: HealthEntryView) => boolean = () => true,
): HealthReportView {
  const findings = entries.filter((entry) => entry.severity !== 'notice')
  const notices = entries.filter((entry) => entry.severity === 'notice').filter(isVisible)
  const rank = (one: HealthFindingView): number =>
    one.code === 'broker-down' ? 0 : one.severity === 'critical' ? 1 : 2
  const sinceMs = ({ since }: HealthFindingView): number => (since === undefined ? Number.MAX_VALUE : Date.parse(since))
  const visible = findings.filter(isVisible).sort((a, b) => rank(a) - rank(b) || sinceMs(a) - sinceMs(b))
  return {
    status: statusOf(findings),
    clusterStatus: statusOf(findings.filter(affectsClusterStatus)),
    findings: visible,
    causes: groupFindingsByRootCause(visible),
    ...(notices.length === 0 ? null : { notices }),
    ...reporter,
  }
}

/**
 * Excludes `mixed-versions`. Otherwise a rolling upgrade could not proceed, because it waits for the cluster status
 * `ok` after each broker.
 */
function affectsClusterStatus({ code }: HealthFindingView): boolean {
  return findingScope(code) === 'cluster' && code !== 'mixed-versions'
}

function statusOf(findings: readonly HealthFindingView[]): HealthReportView['status'] {
  if (findings.length === 0) return 'ok'
  return findings.some(({ severity }) => severity === 'critical') ? 'failing' : 'degraded'
}
