// Renders the health report with one entry per root cause. The findings that follow from a cause are listed under it.

import { Fragment } from 'preact'
import type { Finding, HealthCause, HealthReport } from '../../../../../openapi/client/types.gen.ts'
import { formatDuration } from '../parts/format.ts'
import { buildRouteLink } from '../router.ts'

/**
 * Health findings with these codes are not listed individually under their root cause. They are collapsed into one line
 * that lists the affected topics.
 */
const TOPIC_LISTS: Readonly<Partial<Record<Finding['code'], string>>> = {
  'partitions-offline': 'Topics with offline partitions',
  'under-min-isr': 'Topics that reject writes with acks=all',
  'under-replicated': 'Under-replicated topics',
}

/**
 * Returns the root causes in a report. Behind a load balancer, the report may come from an older broker that does not
 * group findings, so each finding then becomes a cause.
 */
export function rootCausesOf({ causes, findings }: HealthReport): readonly HealthCause[] {
  return causes ?? findings.map((finding) => ({ ...finding, scope: 'cluster', related: [] }))
}

export function HealthFindings({ report, isClusterOnly = false }: { report: HealthReport; isClusterOnly?: boolean }) {
  const causes = rootCausesOf(report).filter(({ scope }) => !isClusterOnly || scope === 'cluster')
  const isHealthy = (report.clusterStatus ?? report.status) === 'ok'
  const isHidden = !isHealthy && !causes.some(({ scope }) => scope === 'cluster')
  return (
    <ul class="findings" aria-label="Health">
      {isHealthy && <li class="notice good">The cluster is healthy.</li>}
      {isHidden && <li class="notice warn">There are problems with topics that your API key is not allowed to see.</li>}
      {causes.map((cause, i) => (
        <Cause key={JSON.stringify([cause.code, cause.subject, i])} cause={cause} />
      ))}
    </ul>
  )
}

function Cause({ cause }: { cause: HealthCause }) {
  const { severity, what, since, doNext, runbook, related } = cause
  const target = targetOf(cause.subject)
  return (
    <li class={`notice ${severity === 'critical' ? 'bad' : 'warn'}`}>
      <div>
        <p>
          <strong>{what}</strong>{' '}
          {since !== undefined && (
            <small class="muted">for {formatDuration(Math.max(Date.now() - Date.parse(since), 1_000))}</small>
          )}
        </p>
        <p>
          {doNext.split('`').map((part, i) => (i % 2 === 0 ? part : <code key={i}>{part}</code>))}{' '}
          <a href={`.${runbook}`}>Runbook</a>
        </p>
        {related.length > 0 && <Related findings={related} />}
      </div>
      {target !== null && (
        <a class="button" href={target.link}>
          View {target.name}
        </a>
      )}
    </li>
  )
}

function Related({ findings }: { findings: readonly Finding[] }) {
  const others = findings.filter(({ code }) => TOPIC_LISTS[code] === undefined)
  return (
    <ul class="related">
      {others.map(({ what }, i) => (
        <li key={i}>{what}</li>
      ))}
      {Object.entries(TOPIC_LISTS).map(([code, label]) => (
        <TopicList key={code} label={label} findings={findings.filter((finding) => finding.code === code)} />
      ))}
    </ul>
  )
}

function TopicList({ label, findings }: { label: string; findings: readonly Finding[] }) {
  if (findings.length === 0) return null
  // If the health report was truncated, one finding without a partition list stands for all the omitted topics.
  const isTruncated = findings.some(({ subject }) => subject.partitions === undefined)
  const sorted = findings
    .map(({ subject: { topic = '' }, what }) => ({ topic, what }))
    .sort((a, b) => Number(isInternal(a.topic)) - Number(isInternal(b.topic)) || a.topic.localeCompare(b.topic))
  return (
    <li>
      <strong>{label}:</strong>{' '}
      {sorted.map(({ topic, what }, i) => (
        <Fragment key={topic}>
          {i > 0 && ', '}
          {isInternal(topic) ? (
            <span title={what}>{topic}</span>
          ) : (
            <a href={buildRouteLink(['topics', topic, 'partitions'])} title={what}>
              {topic}
            </a>
          )}
        </Fragment>
      ))}
      {isTruncated && ' and more'}
    </li>
  )
}

function isInternal(topic: string): boolean {
  return topic.startsWith('__')
}

/** Returns the console page of the resource that a finding is about, or null if it is about the entire cluster. */
function targetOf({
  broker,
  topic,
  group,
  queue,
  transaction,
}: Finding['subject']): { name: string; link: string } | null {
  if (topic !== undefined && queue !== undefined)
    return { name: 'queue', link: buildRouteLink(['queues', topic, queue]) }
  if (group !== undefined) return { name: 'group', link: buildRouteLink(['groups', group]) }
  if (topic !== undefined) return { name: 'topic', link: buildRouteLink(['topics', topic, 'partitions']) }
  if (transaction !== undefined) return { name: 'transactions', link: buildRouteLink(['transactions']) }
  return broker === undefined ? null : { name: 'broker', link: buildRouteLink(['cluster', broker]) }
}
