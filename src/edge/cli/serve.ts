// `naru serve`: reads the broker settings from flags, the environment and a config file, and runs the broker.

import type { Command } from 'commander'
import {
  type Config,
  type ConfigResult,
  CREDENTIAL_SETTINGS,
  settingFlagName,
  resolveConfig,
  SETTINGS,
  settingEnvVarName,
} from '../config.ts'
import { findClosestKnownName, parseJsonFile } from '../wire/index.ts'
import { enlargeThreadPool, readVariable } from '../host/index.ts'
import { withLazyLoadedBrokerModule } from './broker-code.ts'
import { formatBytes, CommandError, EXIT_CODES } from './output.ts'

export function addServeCommand(program: Command): void {
  const command = program
    .command('serve')
    .description('run a broker')
    .option('--config <file>', 'JSON config file. Its keys are the flag names in camel case, such as "drainMs".')
    .option('--apply <file>', 'Run naru apply with this file before the broker reports that it is ready.')
    .option('--apply-secrets-dir <folder>', 'With --apply, save new webhook URLs and push signing secrets here.')
    .option('--no-color', 'Disable colored log output on a terminal (or set NO_COLOR).')
    .addHelpText(
      'after',
      `
You can also set each option with an environment variable (${settingEnvVarName('port')} for --port)
or in the config file ("port": 7070). Flags override environment variables,
which override the config file. In place of a file with a key, a secret, a
certificate or JWT issuers, you can name a variable: env:NAME.

Examples:
  naru serve --port 7071 --topic-defaults partitions=4,retentionMs=86400000

  # Accept connections from other hosts, and require an API key
  (umask 077; naru key new > admin.key)
  naru serve --data ./naru-data --host 0.0.0.0 --admin-key-file admin.key`,
    )
  for (const [name, setting] of Object.entries(SETTINGS)) {
    command.option(
      `${settingFlagName(name)} <${setting.argument}>`,
      `${setting.about} ${formatDefaultAndRange(setting)}`.trimEnd(),
    )
  }
  command.action(async (flags: Record<string, unknown>) => {
    if (flags['color'] === false) process.env['NO_COLOR'] = '1'
    enlargeThreadPool()
    const config = await loadBrokerConfig(flags)
    const { apply, applySecretsDir } = flags as { apply?: string; applySecretsDir?: string }
    const task =
      apply === undefined ? null : (await import('./apply/actions.ts')).createApplyTask(apply, applySecretsDir, config)
    await withLazyLoadedBrokerModule(({ serve }) => serve(config, task))
  })
}

/**
 * Formats a setting's default and range for the help text, such as `(default 10000; 0 to 600000)`. Returns an empty
 * string if the default is empty.
 */
function formatDefaultAndRange(setting: (typeof SETTINGS)[keyof typeof SETTINGS]): string {
  const formatValue = (value: number): string =>
    setting.argument === 'bytes' ? `${value} = ${formatBytes(value).replace('.0', '')}` : String(value)
  const { default: fallback } = setting
  if ('bounds' in setting) {
    const { min, max } = setting.bounds
    return `(default ${formatValue(setting.default)}; ${formatValue(min)} to ${formatValue(max)})`
  }
  return String(fallback) === '' ? '' : `(default ${String(fallback)})`
}

export async function loadBrokerConfig(flags: Record<string, unknown>): Promise<Config> {
  const parsed = resolveConfig(flags, process.env, await readConfigFile(flags['config']), findClosestKnownName)
  const resolved = parsed.kind === 'config' ? checkVariables(parsed.config) : parsed
  if (resolved.kind === 'config') return resolved.config
  throw new CommandError(`invalid settings:\n  ${resolved.problems.join('\n  ')}`, EXIT_CODES.settings)
}

/** Reads every `env:NAME` before the settings are logged or a child process starts. */
function checkVariables(config: Config): ConfigResult {
  const problems: string[] = []
  for (const name of CREDENTIAL_SETTINGS) {
    try {
      readVariable(config[name])
    } catch (error) {
      // An unused setting must not prevent the start. It is cleared, because its value may be the secret itself.
      if (name === 'archiveKeyFile' && !config.archive.startsWith('s3:')) config = { ...config, [name]: '' }
      else problems.push(`${settingFlagName(name)}: ${(error as Error).message}`)
    }
  }
  return problems.length === 0 ? { kind: 'config', config } : { kind: 'invalid', problems }
}

/**
 * Reads the config file, which must contain a JSON object. Returns an empty object if no file is given. `resolveConfig`
 * validates the fields.
 */
async function readConfigFile(path: unknown): Promise<Record<string, unknown>> {
  if (typeof path !== 'string') return {}
  try {
    const value: unknown = parseJsonFile(await Bun.file(path).bytes())
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return { ...value }
  } catch (error) {
    throw new CommandError(
      `cannot read config file ${path}: ${error instanceof Error ? error.message : String(error)}`,
      EXIT_CODES.settings,
    )
  }
  throw new CommandError(`config file ${path} must contain a JSON object`, EXIT_CODES.settings)
}
