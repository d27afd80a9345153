// naru cluster health: what is wrong, since when, and what to do next, as GET /v1/health tells it. It ends with 3 while anything is found,
// so that a script can go on only when all is well; `--wait` gives it time to become so.

import type { Command } from 'commander'
import { escaped } from '../../../core/base/index.ts'
import type { FindingView, HealthReportView } from '../../wire/index.ts'
import { CommandFailed, EXIT, print, printJson, warn } from '../output.ts'
import { Remote, type RemoteOptions } from '../remote.ts'
import { durationOf } from './duration.ts'

interface HealthOptions extends RemoteOptions {
  json?: boolean
  /** In ms. */
  wait?: number
  watch?: boolean
}

const AGAIN_MS = 1_000

/** `sub` makes a command of `naru cluster` with the options that all of them have. */
export function addHealthCommand(sub: (usage: string, description: string) => Command): void {
  sub('health', 'what is wrong, since when, and what to do next; exits with 3 where anything is')
    .option('--wait <duration>', 'wait up to so long until nothing is wrong, such as 5m', durationOf)
    .option('--watch', 'go on, and tell it again whenever something is found or is over')
    .addHelpText('after', '\nBefore the next broker is stopped for an upgrade:\n  naru cluster health --wait 10m')
    .action(health)
}

async function health(options: HealthOptions): Promise<void> {
  const remote = new Remote(options)
  if (options.watch === true) return watch(remote, options)
  const untilMs = performance.now() + (options.wait ?? 0)
  let report = await reportOf(remote)
  while ((report instanceof CommandFailed || report.status !== 'ok') && performance.now() < untilMs) {
    await Bun.sleep(AGAIN_MS)
    report = await reportOf(remote)
  }
  if (report instanceof CommandFailed) throw report
  if (options.json === true) await printJson(report)
  else await print(healthText(report))
  if (report.status !== 'ok') process.exitCode = EXIT.unhealthy
}

/** A broker that is away or busy, as one is that has just been replaced, is returned as a failure; others are thrown. */
async function reportOf(remote: Remote): Promise<HealthReportView | CommandFailed> {
  try {
    return await remote.call<HealthReportView>('GET', '/v1/health')
  } catch (error) {
    if (error instanceof CommandFailed && error.exitCode === EXIT.tryAgain) return error
    throw error
  }
}

/** A finding whose figures change is the same finding. */
async function watch(remote: Remote, { json }: HealthOptions): Promise<never> {
  for (let before = ''; ; await Bun.sleep(AGAIN_MS)) {
    const report = await reportOf(remote)
    const isAway = report instanceof CommandFailed
    const now = isAway
      ? 'away'
      : JSON.stringify([report.status, report.findings.map(({ code, subject }) => [code, subject])])
    if (now === before) continue
    before = now
    if (isAway) warn(escaped(report.message))
    else if (json === true) await printJson(report)
    else await print(`${new Date().toISOString().slice(0, 19)}Z ${healthText(report)}`)
  }
}

export function healthText({ status, findings }: HealthReportView): string {
  if (findings.length === 0)
    return `${status}: ${status === 'ok' ? 'nothing is wrong' : 'ask with a key that may see more'}\n`
  return `${status}\n${findings.map(findingText).join('')}`
}

function findingText({ severity, what, since, doNext, code }: FindingView): string {
  const from = since === undefined ? '' : `since ${since.slice(0, 19)}Z `
  return `\n${severity}: ${what}\n  ${from}(${code})\n  ${doNext.replaceAll('`', '')}\n`
}
