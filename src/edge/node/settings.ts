// Describes this broker's settings and build for the log and for `GET /v1/settings`. Secrets are stored in files, so
// settings contain only their paths. The credentials and query of a URL are redacted.

import { type Config, flagOf, type SettingName, SETTINGS, variableOf } from '../config.ts'
import type { SettingsView } from '../wire/index.ts'
import { version } from '../../../package.json'

export const BUILD = { version, commit: process.env.NARU_COMMIT || 'unknown', bun: Bun.version }

const NAMES = Object.keys(SETTINGS) as SettingName[]

export function settingsOf(config: Config): Omit<SettingsView, 'broker'> {
  const settings = NAMES.map((name) => ({
    name,
    flag: flagOf(name),
    variable: variableOf(name),
    value: textOf(config[name]),
    defaultValue: textOf(SETTINGS[name].default),
    source: config.sources[name],
    about: SETTINGS[name].about,
  }))
  return { build: { ...BUILD, platform: `${process.platform}-${process.arch}` }, settings }
}

/** Formats the settings that differ from their defaults as command-line flags. */
export function settingsText(config: Config): string {
  const changed = settingsOf(config).settings.filter(({ value, defaultValue }) => value !== defaultValue)
  return changed.map(({ flag, value }) => `${flag} ${value}`).join(' ')
}

function textOf(value: unknown): string {
  return Array.isArray(value) ? value.map(textOf).join() : withoutSecrets(String(value))
}

/** Redacts the credentials and query of an HTTP or HTTPS URL. Returns any other text unchanged. */
export function withoutSecrets(text: string): string {
  const scheme = /^\s*https?:\/\//i.exec(text)?.[0]
  if (scheme === undefined) return text
  const [userEnd, queryAt] = [text.lastIndexOf('@'), text.indexOf('?')]
  const place = text.slice(Math.max(scheme.length, userEnd + 1), queryAt < 0 ? text.length : queryAt)
  return `${scheme}${userEnd < 0 ? '' : '***@'}${place}${queryAt < 0 ? '' : '?***'}`
}
