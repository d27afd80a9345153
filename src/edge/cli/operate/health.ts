// `naru cluster health`: prints the report of `GET /v1/health`, grouped by cause. Exits with code 3 if there are
// findings, so that a script can continue only when the cluster is healthy.

import { escapeControlChars, escapeControlCharsPerLine } from '../../../core/foundation/base/index.ts'
import type { HealthEntryView, HealthFindingView, HealthReportView } from '../../wire/index.ts'
import { CommandError, EXIT_CODES, print, printJson, warn } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import type { AddRemoteSubcommand } from '../remote-command.ts'
import { parseDurationOption } from '../duration.ts'

interface HealthOptions extends ApiClientOptions {
  json?: boolean
  /** Maximum time to wait for the cluster to become healthy, in milliseconds. */
  wait?: number
  watch?: boolean
  clusterOnly?: boolean
}

const POLL_INTERVAL_MS = 1_000
/** How long `--wait` stays silent. Most problems after a restart clear within this time. */
const SILENT_WAIT_MS = 3_000

/** Registers `naru cluster health`. `sub` creates a subcommand of `naru cluster` with the common options. */
export function addHealthCommand(sub: AddRemoteSubcommand): void {
  sub('health', 'list current problems and how to fix them; exits with code 3 if there are any')
    .option('--wait <duration>', 'wait up to this long for all problems to clear, for example 5m', parseDurationOption)
    .option('--watch', 'keep running, and print the report whenever a problem appears or clears')
    .option(
      '--cluster-only',
      'ignore mixed broker versions, and application problems such as dead-lettered records or a stuck consumer group',
    )
    .addHelpText(
      'after',
      '\nDuring a rolling restart, run this before you stop the next broker:\n  naru cluster health --cluster-only --wait 10m',
    )
    .action(health)
}

async function health(options: HealthOptions): Promise<void> {
  const remote = new ApiClient(options)
  if (options.watch === true) return watch(remote, options)
  const untilMs = performance.now() + (options.wait ?? 0)
  let report = await fetchHealthReport(remote, options)
  const silentUntilMs = performance.now() + SILENT_WAIT_MS
  const shown = new Set<string>()
  while ((report instanceof CommandError || report.status !== 'ok') && performance.now() < untilMs) {
    for (const [key, reason] of performance.now() < silentUntilMs ? [] : reasonsToWait(report)) {
      if (!shown.has(key)) warn(escapeControlChars(`waiting: ${reason}`))
      shown.add(key)
    }
    await Bun.sleep(POLL_INTERVAL_MS)
    report = await fetchHealthReport(remote, options)
  }
  if (report instanceof CommandError) throw report
  if (options.json === true) await printJson(report)
  else await print(formatHealthReport(report))
  if (options.json !== true) printNotices(report)
  if (report.status !== 'ok') process.exitCode = EXIT_CODES.unhealthy
}

/** Describes each problem that `--wait` waits for. The keys stay the same while the numbers in a problem change. */
function reasonsToWait(report: HealthReportView | CommandError): [key: string, reason: string][] {
  if (report instanceof CommandError) return [['unavailable', report.message]]
  return report.causes.map((one) => {
    const hint = one.scope !== 'cluster' ? '. To ignore this problem, add --cluster-only' : ''
    const { broker, topic, group, queue } = one.subject
    return [JSON.stringify([one.code, broker, topic, group, queue]), `${one.what} (${one.code})${hint}`]
  })
}

/**
 * Fetches the health report. Returns the error if the broker is unreachable or busy, as it is just after a restart.
 * Throws all other errors.
 */
async function fetchHealthReport(remote: ApiClient, options: HealthOptions): Promise<HealthReportView | CommandError> {
  try {
    const report = await remote.call<HealthReportView>('GET', '/v1/health')
    return options.clusterOnly === true ? clusterOnly(report) : report
  } catch (error) {
    if (error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain) return error
    throw error
  }
}

/**
 * Prints the report whenever the status or the set of findings changes. It is not printed again if only the numbers
 * within a finding change.
 */
async function watch(remote: ApiClient, options: HealthOptions): Promise<never> {
  let shownNotices: ReadonlySet<string> = new Set()
  for (let before = ''; ; await Bun.sleep(POLL_INTERVAL_MS)) {
    const report = await fetchHealthReport(remote, options)
    const isUnavailable = report instanceof CommandError
    const now = isUnavailable
      ? 'away'
      : JSON.stringify([report.status, report.findings.map(({ code, subject }) => [code, subject])])
    if (!isUnavailable) shownNotices = printNotices(report, shownNotices)
    if (now === before) continue
    before = now
    if (isUnavailable) warn(escapeControlChars(report.message))
    else if (options.json === true) await printJson(report)
    else await print(`${new Date().toISOString().slice(0, 19)}Z ${formatHealthReport(report)}`)
  }
}

/**
 * Prints the notices that are not in `shown`, and returns the identities of all of them. They go to standard error,
 * because scripts compare the standard output of a healthy cluster.
 */
function printNotices({ notices = [] }: HealthReportView, shown: ReadonlySet<string> = new Set()): Set<string> {
  const byIdentity = new Map(notices.map((notice) => [JSON.stringify([notice.code, notice.subject]), notice]))
  for (const [identity, notice] of byIdentity)
    if (!shown.has(identity)) process.stderr.write(escapeControlCharsPerLine(formatCause(notice)))
  return new Set(byIdentity.keys())
}

/** Drops application findings, such as dead records in a queue. */
function clusterOnly(report: HealthReportView): HealthReportView {
  const causes = report.causes.filter(({ scope }) => scope === 'cluster')
  const dropped = new Set(report.causes.filter(({ scope }) => scope !== 'cluster').map(({ code }) => code))
  const findings = report.findings.filter(({ code }) => !dropped.has(code))
  return { ...report, status: report.clusterStatus, findings, causes }
}

export function formatHealthReport({ status, findings, causes }: HealthReportView): string {
  if (status === 'ok') return 'ok: nothing is wrong\n'
  if (findings.length === 0) return `${status}: your API key is not allowed to see the affected topics or groups\n`
  return `${status}\n${causes.map(formatCause).join('')}`
}

export function formatCause(cause: HealthEntryView & { readonly related?: readonly HealthFindingView[] }): string {
  const { severity, what, since, doNext, code, related = [] } = cause
  const from = since === undefined ? '' : `since ${since.slice(0, 19)}Z `
  const effects = related.map((finding) => `  - ${finding.what}\n`).join('')
  return `\n${severity}: ${what}\n  ${from}(${code})\n${effects}  ${doNext}\n`
}
