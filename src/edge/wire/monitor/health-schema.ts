// The schemas of the health report.

import { z } from '@hono/zod-openapi'
import { type HealthFindingCode, HEALTH_FINDING_CATALOGUE } from '../../../core/health/index.ts'

const codes = Object.keys(HEALTH_FINDING_CATALOGUE) as HealthFindingCode[]
const isNoticeCode = (code: HealthFindingCode): boolean => HEALTH_FINDING_CATALOGUE[code].severity === 'notice'
const CODE_DESCRIPTION =
  'Stable identifier of the kind of finding. The runbook page and the Prometheus alert are named after it.'
const statuses = ['ok', 'degraded', 'failing'] as const

const findingFields = {
  code: z.enum(codes.filter((code) => !isNoticeCode(code))).describe(CODE_DESCRIPTION),
  severity: z
    .enum(['critical', 'warning'])
    .describe('`critical` if client requests are failing or data is at risk, otherwise `warning`.'),
  subject: z
    .object({
      broker: z.int().optional().describe('ID of the affected broker.'),
      topic: z.string().optional().describe('Name of the affected topic.'),
      partitions: z.array(z.int()).optional().describe('Affected partitions of the topic. At most 100 are listed.'),
      offset: z
        .int()
        .optional()
        .describe(
          'First readable offset after the corrupt records, if the finding reports corruption. The offset belongs to ' +
            'the first partition listed in `partitions`.',
        ),
      group: z.string().optional().describe('Name of the affected consumer group.'),
      queue: z.string().optional().describe('Name of the affected queue on the topic.'),
      transaction: z
        .string()
        .optional()
        .describe('ID of the affected transaction, for use in `GET /v1/transactions/{transaction}`.'),
    })
    .describe('The affected resource. Empty if the finding concerns the entire cluster.'),
  since: z.iso
    .datetime()
    .optional()
    .describe(
      'Time when the condition began or was first detected. Absent for conditions that are checked only on request.',
    ),
  what: z.string().describe('Human-readable description of the condition, with the measured values.'),
  doNext: z.string().describe('Recommended remedy. Commands are enclosed in backticks.'),
  runbook: z.string().describe('URL path of the runbook page for this code. Every broker serves it.'),
}

const FindingSchema = z
  .object({
    ...findingFields,
    waitingForBrokers: z
      .array(z.int())
      .optional()
      .describe(
        'For an under-replicated partition, the IDs of the brokers whose replicas are out of sync. For an ' +
          'offline partition, the IDs of the brokers that can become its leader once they are running.',
      ),
  })
  .openapi('Finding')

const NoticeSchema = z
  .object({
    ...findingFields,
    code: z.enum(codes.filter(isNoticeCode)).describe(CODE_DESCRIPTION),
    severity: z.enum(['notice']).describe('Always `notice`.'),
  })
  .openapi('HealthNotice')

const CauseSchema = z
  .object({
    ...findingFields,
    severity: findingFields.severity.describe(
      'Highest severity of this root cause and of the health findings grouped under it.',
    ),
    scope: z
      .enum(['cluster', 'topic', 'group', 'queue', 'transaction'])
      .describe(
        'Scope of the problem. `cluster` indicates a problem with brokers or replication. The other values ' +
          'indicate application problems, such as dead records in a queue.',
      ),
    related: z
      .array(FindingSchema)
      .describe('Findings grouped under this cause, such as the topics affected by a stopped broker.'),
  })
  .openapi('HealthCause')

export const HealthReportSchema = z
  .object({
    status: z
      .enum(statuses)
      .describe(
        '`failing` if any finding is critical, `degraded` if there are only warnings, and `ok` if there are no findings.',
      ),
    clusterStatus: z
      .enum(statuses)
      .describe(
        'Health status of the cluster, computed like `status` but ignoring application problems such as dead queue ' +
          'records or a stuck consumer group. It also ignores `mixed-versions`, which is expected during a rolling ' +
          'upgrade.',
      ),
    findings: z
      .array(FindingSchema)
      .describe(
        'All health findings as a flat list. Stopped brokers come first, then critical findings, then warnings. ' +
          'Within each category, the oldest finding comes first.',
      ),
    causes: z.array(CauseSchema).describe('The entries of `findings`, grouped by root cause, for display.'),
    notices: z
      .array(NoticeSchema)
      .optional()
      .describe(
        'Early warnings about a system that works. They affect neither `status` nor `clusterStatus`. Absent if there are none.',
      ),
    broker: z.int().describe('ID of the broker that produced this report.'),
    version: z.string().describe('Naru version of the broker that produced this report.'),
    now: z.iso.datetime().describe('Current time on the broker that produced this report.'),
  })
  .openapi('HealthReport')

export type HealthFindingView = z.output<typeof FindingSchema>
export type HealthEntryView = HealthFindingView | z.output<typeof NoticeSchema>
export type HealthRootCauseView = z.output<typeof CauseSchema>
export type HealthReportView = z.output<typeof HealthReportSchema>
