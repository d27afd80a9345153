// Describes this broker's settings and build for the log and for `GET /v1/settings`. Secrets are in files or variables, so
// settings contain only their names. The credentials and query of a URL are redacted.

import type { CapacityName, FillingLimit } from '../../core/health/index.ts'
import type { EventLogger } from '../../core/foundation/ports/index.ts'
import { type Config, settingFlagName, type SettingName, SETTINGS, settingEnvVarName } from '../config.ts'
import type { SettingsView } from '../wire/index.ts'
import { version } from '../../../package.json'

export const BUILD_INFO = { version, commit: process.env.NARU_COMMIT || 'unknown', bun: Bun.version }

/** A setting that state accumulates toward is missing from this type until it has a row in `CAPACITIES`. */
type MonitoredSettingName = Exclude<SettingName, Exclude<FillingLimit<SettingName>, CapacityName>>

const SETTING_NAMES: readonly MonitoredSettingName[] = Object.keys(SETTINGS) as SettingName[]

export function describeSettings(config: Config): Omit<SettingsView, 'broker'> {
  const settings = SETTING_NAMES.map((name) => ({
    name,
    flag: settingFlagName(name),
    variable: settingEnvVarName(name),
    value: formatSettingValue(config[name]),
    defaultValue: formatSettingValue(SETTINGS[name].default),
    source: config.sources[name],
    about: SETTINGS[name].about,
  }))
  return { build: { ...BUILD_INFO, platform: `${process.platform}-${process.arch}` }, settings }
}

/** Formats the settings that differ from their defaults as command-line flags. */
export function formatChangedSettings(config: Config): string {
  const changed = describeSettings(config).settings.filter(({ value, defaultValue }) => value !== defaultValue)
  return changed.map(({ flag, value }) => `${flag} ${value}`).join(' ')
}

/** Warns of a secret in a variable such as `NARU_ADMIN_KEY`, which looks like a setting but is not one. */
export function warnOfIgnoredSecrets(config: Config, events: EventLogger): void {
  for (const name of ['adminKeyFile', 'clusterSecretFile', 'archiveKeyFile'] as const) {
    const setting = settingEnvVarName(name)
    const variable = setting.slice(0, -'_FILE'.length)
    if (process.env[variable] && config[name] === '')
      events.warn('variable-ignored', { variable, hint: `To use it, set ${setting}=env:${variable}.` })
  }
}

function formatSettingValue(value: unknown): string {
  return Array.isArray(value) ? value.map(formatSettingValue).join() : redactUrl(String(value))
}

/** Redacts the credentials and query of an HTTP or HTTPS URL. Returns any other text unchanged. */
export function redactUrl(text: string): string {
  const scheme = /^\s*https?:\/\//i.exec(text)?.[0]
  if (scheme === undefined) return text
  const [userEnd, queryAt] = [text.lastIndexOf('@'), text.indexOf('?')]
  const hostAndPath = text.slice(Math.max(scheme.length, userEnd + 1), queryAt < 0 ? text.length : queryAt)
  return `${scheme}${userEnd < 0 ? '' : '***@'}${hostAndPath}${queryAt < 0 ? '' : '?***'}`
}
