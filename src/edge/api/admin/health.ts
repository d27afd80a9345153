// GET /v1/health: what is wrong with the cluster, and what to do about it. The broker that is asked judges the cluster by its metadata, and
// asks every other live broker for what only that one can tell: its disk, its process, what it coordinates.

import type { Finding } from '../../../core/health/index.ts'
import {
  findingView,
  type FindingView,
  healthReport,
  HealthReportShape,
  type HealthReportView,
} from '../../wire/index.ts'
import {
  jsonAnswer,
  type ControlCall,
  type ControlPath,
  type Operation,
  askOthers,
  isPassedOn,
} from '../../http/index.ts'

export const healthOperations: readonly Operation[] = [
  {
    id: 'getHealthReport',
    method: 'GET',
    path: '/v1/health',
    leader: 'any',
    needs: [['monitor', 'cluster']],
    tag: 'operations',
    summary: 'Get the health report of the cluster',
    answers: {
      200: {
        about:
          'The health report, whether or not the cluster is healthy. Findings about topics and groups that the caller is not ' +
          'allowed to describe are omitted, but still count towards the status.',
        shape: HealthReportShape,
      },
    },
    problems: [],
    run: getHealth,
  },
]

/** Requests take a while, and clocks are never quite the same. */
const CLOCK_OFF_MS = 5_000

async function getHealth(path: ControlPath, call: ControlCall): Promise<Response> {
  const { nodeId, version } = path
  const { health } = path.monitor
  await health.measure()
  const { own, cluster } = await health.look()
  const askedMs = path.broker.nowMs()
  const told = { broker: nodeId, version, now: new Date(askedMs).toISOString() }
  // Another broker asks: it knows the metadata itself.
  if (isPassedOn(call)) return jsonAnswer(healthReport(own.map(findingView), told))
  const findings: FindingView[] = []
  const found: Finding[] = []
  const versions = new Map([[nodeId, version]])
  const answers = await askOthers<HealthReportView>(path, call)
  const answeredMs = path.broker.nowMs()
  for (const { broker, status, view } of answers) {
    if (status === 404) versions.set(broker, 'an older version')
    if (view !== null) {
      versions.set(broker, view.version)
      const aheadMs = clockAheadMs({ askedMs, answeredMs }, view.now)
      findings.push(...view.findings.map((one) => byOwnClock(one, aheadMs)))
      if (aheadMs !== 0) found.push(clockFinding(nodeId, broker, aheadMs))
    } else if (status === 0 && !own.some(({ code, subject }) => code === 'peer-down' && subject.broker === broker)) {
      const what = `Broker ${nodeId} cannot reach broker ${broker}`
      found.push({ code: 'peer-down', subject: { broker }, what })
    }
  }
  if (new Set(versions.values()).size > 1) {
    const runs = [...versions].map(([broker, of]) => `broker ${broker} runs ${of}`)
    found.push({ code: 'mixed-versions', subject: {}, what: `The brokers run different versions: ${runs.join(', ')}` })
  }
  // Nobody has looked for what was found by asking others before somebody asked: there is no telling since when it is so.
  findings.push(...[...cluster, ...own, ...found].map(findingView))
  return jsonAnswer(healthReport(findings, told, ({ subject }) => isShown(call, subject)))
}

/**
 * Another broker has told its time at some moment between two of this one. One of an older version tells none. 0: the clocks are together,
 * as far as can be told.
 */
function clockAheadMs(
  { askedMs, answeredMs }: { askedMs: number; answeredMs: number },
  now: string | undefined,
): number {
  const theirMs = Date.parse(now ?? '')
  if (theirMs - answeredMs > CLOCK_OFF_MS) return theirMs - answeredMs
  return askedMs - theirMs > CLOCK_OFF_MS ? theirMs - askedMs : 0
}

function clockFinding(nodeId: number, broker: number, aheadMs: number): Finding {
  const seconds = Math.round(Math.abs(aheadMs) / 1_000)
  const by = seconds < 120 ? `${seconds} seconds` : `${Math.round(seconds / 60)} minutes`
  const where = aheadMs > 0 ? 'ahead of' : 'behind'
  const what = `The clock of broker ${broker} is ${by} ${where} that of broker ${nodeId}`
  return { code: 'clock-off', subject: { broker }, what }
}

/** The time in what a broker with another clock has found. */
function byOwnClock(finding: FindingView, aheadMs: number): FindingView {
  const { since } = finding
  if (since === undefined || aheadMs === 0) return finding
  return { ...finding, since: new Date(Date.parse(since) - aheadMs).toISOString() }
}

function isShown({ caller }: ControlCall, { topic, group }: FindingView['subject']): boolean {
  if (topic !== undefined && !caller.mayOnTopic('describe', topic)) return false
  return group === undefined || caller.mayOnGroup('describe', group)
}
