// `naru doctor`: checks whether this host is suitable for a broker and prints the cluster's health report. Each host
// check shows the value found, the value expected and a remedy. The disk checks write one temporary file to the data
// directory and then delete it.

import type { Command } from 'commander'
import type { HealthReportView } from '../../wire/index.ts'
import { CommandFailed, EXIT, print, printJson, tableText, tableWidthMax } from '../output.ts'
import { KEY_FILE, Remote, type RemoteOptions, SERVER_DEFAULT, SERVER_USUAL } from '../remote.ts'
import { brokerChecks } from './broker-checks.ts'
import { healthText } from './health.ts'
import { type Check, folderChecks, machineChecks } from './machine-checks.ts'
import { settingsChecks } from './settings-checks.ts'

interface DoctorOptions extends RemoteOptions {
  json?: boolean
  data?: string
  config?: string
}

export function addDoctorCommand(program: Command): void {
  program
    .command('doctor')
    .description(
      'check that this host is suitable for a broker and that the cluster is healthy; exit with code 3 if a ' +
        'check fails',
    )
    .option('--data <directory>', 'also check this existing or planned data directory and benchmark its disk')
    .option(
      '--config <file>',
      'also check this naru serve config file and the files, port, host names and data directory in it',
    )
    .option('--server <url>', 'broker URL', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .option('--json', 'print JSON')
    .action(doctor)
}

async function doctor(options: DoctorOptions): Promise<void> {
  const { config, json } = options
  const settings = config === undefined ? null : await settingsChecks(config)
  const data = options.data ?? settings?.data ?? null
  const examined = await examine(options)
  const checks = [...(settings?.checks ?? []), ...(data === null ? [] : folderChecks(data)), ...examined.checks]
  if (json === true) await printJson({ ...examined, checks })
  else await print(`${machineText(checks)}\n${brokersText(examined)}`)
  const { health, server } = examined
  // An unreachable broker at the default address is not a failure, because this host may not run a broker yet.
  const areBrokersWell = health === null ? server === SERVER_USUAL : health.status === 'ok'
  if (!areBrokersWell || checks.some(({ state }) => state === 'fail')) process.exitCode = EXIT.unhealthy
}

interface Examined {
  readonly checks: readonly Check[]
  readonly server: string
  /** The cluster's health report, or null if the broker was unreachable or returned an error. */
  readonly health: HealthReportView | null
  readonly problem: string | null
}

/** Runs the host checks and the broker checks, and fetches the cluster's health report. */
export async function examine(options: RemoteOptions): Promise<Examined> {
  const remote = new Remote(options)
  const checks = machineChecks()
  try {
    const health = await remote.call<HealthReportView>('GET', '/v1/health')
    return {
      checks: [...checks, ...(await brokerChecks(remote, health.broker))],
      server: remote.base,
      health,
      problem: null,
    }
  } catch (error) {
    if (!(error instanceof CommandFailed)) throw error
    return { checks, server: remote.base, health: null, problem: error.message }
  }
}

function machineText(checks: readonly Check[]): string {
  const rows = checks.map(({ state, check, found, want }) => [state, check, found, want])
  const fixes = checks.filter(({ state }) => state !== 'ok').map(({ check, fix }) => `${check}: ${fix}\n`)
  const table = tableText(['', 'CHECK', 'FOUND', 'EXPECTED'], rows, tableWidthMax()).join('\n')
  return `Host checks (for a broker started from this shell)\n\n${table}\n${fixes.length > 0 ? '\n' : ''}${fixes.join('')}`
}

function brokersText({ server, health, problem }: Examined): string {
  return `Cluster health (reported by ${server})\n\n${health === null ? `${problem}\n` : healthText(health)}`
}
