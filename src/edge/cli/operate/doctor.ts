// `naru doctor`: checks whether this host is suitable for a broker and prints the cluster's health report. Each host
// check shows the value found, the value expected and a remedy. The disk checks write one temporary file to the data
// directory and then delete it.

import type { Command } from 'commander'
import { SETTINGS, settingEnvVarName } from '../../config.ts'
import type { HealthReportView } from '../../wire/index.ts'
import { CommandError, EXIT_CODES, print, printJson, formatTable, tableWidthMax } from '../output.ts'
import { ApiClient, type ApiClientOptions, LOCAL_BROKER_URL } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'
import { runBrokerChecks } from './broker-checks.ts'
import { formatCause, formatHealthReport } from './health.ts'
import { type DoctorCheck, runDataDirectoryChecks, runHostChecks } from './host-checks.ts'
import { runSettingsChecks } from './settings-checks.ts'

interface DoctorOptions extends ApiClientOptions {
  json?: boolean
  data?: string
  config?: string
}

export function addDoctorCommand(program: Command): void {
  const command = program
    .command('doctor')
    .description(
      'check that this host is suitable for a broker and that the cluster is healthy; exit with code 3 if a ' +
        'check fails',
    )
    .option('--data <directory>', 'also check this existing or planned data directory and benchmark its disk')
    .option(
      '--config <file>',
      'also check this broker config file, including the paths, port and host names that it specifies',
    )
  addConnectionOptions(command).option('--json', 'print JSON').action(doctor)
}

async function doctor(options: DoctorOptions): Promise<void> {
  const { config, json } = options
  const settings = config === undefined ? null : await runSettingsChecks(config)
  const data = options.data ?? settings?.config?.data ?? null
  const examined = await runDiagnostics(options, settings?.config?.memoryBytes)
  const checks = [
    ...(settings?.checks ?? []),
    ...(data === null ? [] : runDataDirectoryChecks(data)),
    ...examined.checks,
  ]
  if (json === true) await printJson({ ...examined, checks })
  else await print(`${formatHostChecks(checks)}\n${formatClusterHealth(examined)}`)
  const { health, server } = examined
  // An unreachable broker at the default address is not a failure, because this host may not run a broker yet.
  const areBrokersHealthy = health === null ? server === LOCAL_BROKER_URL : health.status === 'ok'
  if (!areBrokersHealthy || checks.some(({ state }) => state === 'fail')) process.exitCode = EXIT_CODES.unhealthy
}

interface Diagnostics {
  readonly checks: readonly DoctorCheck[]
  readonly server: string
  /** The cluster's health report, or null if the broker was unreachable or returned an error. */
  readonly health: HealthReportView | null
  readonly problem: string | null
}

/** Runs the host checks and the broker checks, and fetches the cluster's health report. */
export async function runDiagnostics(
  options: ApiClientOptions,
  memoryBytes = SETTINGS.memoryBytes.schema.safeParse(process.env[settingEnvVarName('memoryBytes')]).data ?? 0,
): Promise<Diagnostics> {
  const remote = new ApiClient(options)
  const checks = runHostChecks(memoryBytes)
  try {
    const health = await remote.call<HealthReportView>('GET', '/v1/health')
    return {
      checks: [...checks, ...(await runBrokerChecks(remote, health.broker))],
      server: remote.base,
      health,
      problem: null,
    }
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    return { checks, server: remote.base, health: null, problem: error.message }
  }
}

function formatHostChecks(checks: readonly DoctorCheck[]): string {
  const rows = checks.map(({ state, check, found, want }) => [state, check, found, want])
  const fixes = checks.filter(({ state }) => state !== 'ok').map(({ check, fix }) => `${check}: ${fix}\n`)
  const table = formatTable(['', 'CHECK', 'FOUND', 'EXPECTED'], rows, tableWidthMax()).join('\n')
  return `Host checks (for a broker started from this shell)\n\n${table}\n${fixes.length > 0 ? '\n' : ''}${fixes.join('')}`
}

function formatClusterHealth({ server, health, problem }: Diagnostics): string {
  const notices = (health?.notices ?? []).map(formatCause).join('')
  return `Cluster health (reported by ${server})\n\n${health === null ? `${problem}\n` : formatHealthReport(health)}${notices}`
}
