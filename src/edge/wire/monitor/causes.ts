// Groups health findings by root cause, so that a stopped broker is reported once and not once per affected topic.

import {
  type HealthFindingCode,
  type HealthFindingDefinition,
  HEALTH_FINDING_CATALOGUE,
} from '../../../core/health/index.ts'
import type { HealthRootCauseView, HealthFindingView } from './health-schema.ts'

/** A newer broker may report codes that are not in this catalogue. */
const kinds: Readonly<Record<string, HealthFindingDefinition | undefined>> = HEALTH_FINDING_CATALOGUE

/**
 * Headlines by finding code. If findings with one of these codes have no known root cause, they are merged into one
 * entry with this headline.
 */
const MERGED_HEADLINES: Readonly<Partial<Record<HealthFindingCode, string>>> = {
  'partitions-offline': 'Several topics have partitions without a leader',
  'under-min-isr': 'Several topics have too few in-sync replicas to accept writes with acks=all',
  'under-replicated': 'Several topics have out-of-sync replicas',
  'peer-down': 'Some brokers cannot reach each other',
  'clock-off': 'The clocks of several brokers differ',
}

/**
 * Returns the root causes in the order of `findings`. Every finding is either a root cause itself or is listed under at
 * least one root cause.
 */
export function groupFindingsByRootCause(findings: readonly HealthFindingView[]): HealthRootCauseView[] {
  const roots = new Map(findings.map((finding) => [finding, findRootCauses(finding, findings)]))
  const unexplained = findings.filter((finding) => roots.get(finding)!.includes(finding))
  const byCode = Map.groupBy(unexplained, ({ code }) => code)
  return unexplained.flatMap((finding) => {
    const headline = MERGED_HEADLINES[finding.code]
    const siblings = byCode.get(finding.code)!
    if (headline !== undefined && siblings.length > 1) {
      return finding === siblings[0] ? [toCause({ ...finding, subject: {}, what: headline }, siblings)] : []
    }
    const related = findings.filter((other) => other !== finding && roots.get(other)!.includes(finding))
    return [toCause(finding, related)]
  })
}

export function findingScope(code: HealthFindingCode): HealthRootCauseView['scope'] {
  return kinds[code]?.scope ?? 'cluster'
}

/** Follows the chain of causes to its roots. A finding without a cause is its own root. */
function findRootCauses(finding: HealthFindingView, findings: readonly HealthFindingView[]): HealthFindingView[] {
  const causes = directCauses(finding, findings)
  return causes.length === 0 ? [finding] : causes.flatMap((cause) => findRootCauses(cause, findings))
}

function directCauses(finding: HealthFindingView, findings: readonly HealthFindingView[]): HealthFindingView[] {
  const { code, subject, waitingForBrokers = [] } = finding
  if (code === 'broker-down' || code === 'peer-down') {
    // If there is no controller, report that as the root cause. The operator cannot fix a single broker until the
    // quorum is restored.
    const noController = findings.filter((other) => other.code === 'no-controller')
    if (noController.length > 0 || code === 'broker-down') return noController
    return findings.filter((other) => other.code === 'broker-down' && other.subject.broker === subject.broker)
  }
  const perBroker = waitingForBrokers.map((broker) =>
    findings.filter((other) => other.subject.broker === broker && stopsReplication(other, subject.topic)),
  )
  // This finding involves several brokers. List it under their root causes only if each broker has one. Otherwise
  // report it as a separate root cause, so that no broker is overlooked.
  return perBroker.every((causes) => causes.length > 0) ? perBroker.flat() : []
}

function stopsReplication({ code, subject }: HealthFindingView, topic: string | undefined): boolean {
  if (code === 'damaged') return subject.topic === topic
  return code === 'broker-down' || code === 'broker-impaired' || code === 'disk-refusing'
}

function toCause(finding: HealthFindingView, related: HealthFindingView[]): HealthRootCauseView {
  const { code, subject, since, what, doNext, runbook } = finding
  const severity = related.some((other) => other.severity === 'critical') ? 'critical' : finding.severity
  const scope = findingScope(code)
  return { code, severity, scope, subject, ...(since === undefined ? null : { since }), what, doNext, runbook, related }
}
