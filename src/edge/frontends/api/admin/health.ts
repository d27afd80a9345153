// GET /v1/health: reports the cluster's problems and their remedies. The receiving broker evaluates the cluster from
// its metadata and queries every other live broker for local findings about its disk, process and coordinators.

import { z } from '@hono/zod-openapi'
import { CLOCK_SKEW_MAX_MS, clockFinding, type HealthFinding } from '../../../../core/health/index.ts'
import {
  findingView,
  type HealthEntryView,
  healthReport,
  HealthReportSchema,
  type HealthReportView,
} from '../../../wire/index.ts'
import {
  jsonResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  fanOutToBrokers,
  isForwardedRequest,
} from '../../../http/index.ts'

const LimitUsageSchema = z
  .object({
    usage: z
      .array(
        z.object({
          limit: z.string().describe('Name of the limit, as in `GET /v1/limits`.'),
          used: z
            .number()
            .describe('Current use by the fullest broker, coordinator, topic, partition, group or queue.'),
          max: z.number().describe('Value of the limit there.'),
          broker: z.int().describe('The broker that measured the use.'),
        }),
      )
      .describe('The limits that state accumulates toward, fullest first.'),
  })
  .openapi('LimitUsage')
type LimitUsage = z.output<typeof LimitUsageSchema>

export const healthOperations: readonly ControlOperation[] = [
  {
    id: 'getHealthReport',
    method: 'GET',
    path: '/v1/health',
    leader: 'any',
    tag: 'operations',
    summary: 'Get the health report of the cluster',
    responses: {
      200: {
        about:
          'The health report, whether or not the cluster is healthy. Findings about topics and groups that the caller is not ' +
          'allowed to describe are omitted, but still count towards the status.',
        shape: HealthReportSchema,
      },
    },
    problems: [],
    run: getHealth,
  },
  {
    id: 'getLimitUsage',
    method: 'GET',
    path: '/v1/limits/usage',
    leader: 'any',
    tag: 'operations',
    summary: 'Get the highest use of each limit',
    responses: { 200: { about: 'The highest use on the brokers that responded.', shape: LimitUsageSchema } },
    problems: [],
    run: getLimitUsage,
  },
]

async function getLimitUsage(path: ControlPathDeps, call: ControlRequestContext): Promise<Response> {
  const { capacities } = path.monitor.health
  await capacities.measure()
  const others = isForwardedRequest(call) ? [] : await fanOutToBrokers<LimitUsage>(path, call)
  const all = [
    ...Array.from(capacities.fullest, ([limit, { used, max }]) => ({ limit, used, max, broker: path.nodeId })),
    ...others.flatMap(({ view }) => view?.usage ?? []),
  ].sort((a, b) => b.used / b.max - a.used / a.max)
  const usage = Array.from(Map.groupBy(all, ({ limit }) => limit).values(), ([fullest]) => fullest)
  return jsonResponse({ usage } satisfies LimitUsage)
}

/** How long a forwarded request waits for fresh measurements. This is well below the timeout of the fan-out. */
const MEASURE_WAIT_MS = 500

async function getHealth(path: ControlPathDeps, call: ControlRequestContext): Promise<Response> {
  const { nodeId, version } = path
  const { health } = path.monitor
  // Measuring group lag waits for partitions that have no leader. The broker that asks must not take that for an outage
  // of this one, so the previous measurement is used instead.
  await (isForwardedRequest(call) ? waitAtMost(health.measure(), MEASURE_WAIT_MS) : health.measure())
  const { own, cluster } = await health.evaluate()
  const requestedAtMs = path.broker.nowMs()
  const reportHeader = { broker: nodeId, version, now: new Date(requestedAtMs).toISOString() }
  // The request comes from another broker, which evaluates the metadata itself and needs only the local findings.
  if (isForwardedRequest(call)) return jsonResponse(healthReport(own.map(findingView), reportHeader))
  const findings: HealthEntryView[] = []
  const found: HealthFinding[] = []
  const versions = new Map([[nodeId, version]])
  const responses = await fanOutToBrokers<HealthReportView>(path, call)
  const respondedAtMs = path.broker.nowMs()
  for (const { broker, status, view } of responses) {
    if (view !== null) {
      versions.set(broker, view.version)
      const aheadMs = clockAheadMs({ requestedAtMs, respondedAtMs }, view.now)
      findings.push(...[...view.findings, ...(view.notices ?? [])].map((one) => toLocalClock(one, aheadMs)))
      if (aheadMs !== 0) found.push(clockFinding(broker, aheadMs, `that of broker ${nodeId}`))
    } else if (status === 0 && !own.some(({ code, subject }) => code === 'peer-down' && subject.broker === broker)) {
      const isConnected = !health.host().peersDown.includes(broker) && path.broker.peerUnreachableMs(broker) === 0
      found.push(unansweredFinding(nodeId, broker, isConnected))
    }
  }
  if (new Set(versions.values()).size > 1) {
    const runs = [...versions].map(([broker, of]) => `broker ${broker} runs ${of}`)
    found.push({ code: 'mixed-versions', subject: {}, what: `The brokers run different versions: ${runs.join(', ')}` })
  }
  // `found` contains problems that this health request detected itself. The background checks did not report them, so
  // their start time is unknown.
  findings.push(...[...cluster, ...own, ...found].map(findingView))
  return jsonResponse(healthReport(findings, reportHeader, ({ subject }) => isVisibleToCaller(call, subject)))
}

async function waitAtMost(work: Promise<void>, ms: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  const timer = setTimeout(resolve, ms)
  await Promise.race([work, promise]).finally(() => clearTimeout(timer))
}

/** Describes a live broker that did not respond to the forwarded health request. */
function unansweredFinding(nodeId: number, broker: number, isConnected: boolean): HealthFinding {
  const finding = { code: 'peer-down', subject: { broker } } as const
  if (!isConnected) return { ...finding, what: `Broker ${nodeId} cannot reach broker ${broker}` }
  return {
    ...finding,
    what: `Broker ${broker} is connected to broker ${nodeId}, but did not respond to its health request in time`,
    doNext:
      'This report lacks the findings of broker BROKER. Run `naru cluster health` again. If the finding remains, ' +
      'check whether that broker is overloaded or paused, and whether it accepts new connections.',
  }
}

/**
 * Estimates how far another broker's clock is ahead of the local clock (negative if it lags). That broker read `now`
 * between the local times of the request and the response. Returns 0 if the skew is within the tolerance.
 */
function clockAheadMs(
  { requestedAtMs, respondedAtMs }: { requestedAtMs: number; respondedAtMs: number },
  now: string,
): number {
  const theirMs = Date.parse(now)
  if (theirMs - respondedAtMs > CLOCK_SKEW_MAX_MS) return theirMs - respondedAtMs
  return requestedAtMs - theirMs > CLOCK_SKEW_MAX_MS ? theirMs - requestedAtMs : 0
}

/** Converts the start time of a finding from the reporting broker's clock to the local clock. */
function toLocalClock(finding: HealthEntryView, aheadMs: number): HealthEntryView {
  const { since } = finding
  if (since === undefined || aheadMs === 0) return finding
  return { ...finding, since: new Date(Date.parse(since) - aheadMs).toISOString() }
}

function isVisibleToCaller({ caller }: ControlRequestContext, { topic, group }: HealthEntryView['subject']): boolean {
  if (topic !== undefined && !caller.mayOnTopic('describe', topic)) return false
  return group === undefined || caller.mayOnGroup('describe', group)
}
