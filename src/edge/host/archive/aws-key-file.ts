// Parses a key file, which has the syntax of a shell script or of AWS's credentials file.

import type { AwsEnvironment } from './aws-http.ts'

/** A comment starts with `#` or `;` after white space, so a value may contain either character. */
const KEY_LINE =
  /^\s*(?:export\s+)?(AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY|AWS_SESSION_TOKEN)\s*[=:]\s*["']?([^"'\s]+)["']?(?:\s+[#;].*)?\s*$/i
const OTHER_SOURCE_LINE = /^\s*(role_arn|credential_process|web_identity_token_file|login_session|sso_\w+)\s*[=:]/i
const PROFILE_LINE = /^\s*\[([^\]]*)\]/
const KEY_ID = 'AWS_ACCESS_KEY_ID'

/** The variables of one profile, or of the lines before the first, by the case in which the file spells them. */
interface Section {
  readonly upper: Record<string, string>
  readonly lower: Record<string, string>
  /** A setting with which Amazon's SDKs would get the credentials elsewhere. */
  otherSource?: string | undefined
}

/** Returns the variables of exactly one profile, with upper-case names, or the reason why none can be chosen. */
export function parseKeyFile(text: string): AwsEnvironment | string {
  const top: Section = { upper: {}, lower: {} }
  const profiles = new Map<string, Section>()
  let section = top
  for (const line of text.split('\n')) {
    const profile = PROFILE_LINE.exec(line)?.[1].trim()
    if (profile !== undefined) section = profiles.getOrInsert(profile, { upper: {}, lower: {} })
    section.otherSource ??= OTHER_SOURCE_LINE.exec(line)?.[1]
    const [, name, value] = KEY_LINE.exec(line) ?? []
    if (name !== undefined) section[name === name.toUpperCase() ? 'upper' : 'lower'][name.toUpperCase()] = value
  }
  if (KEY_ID in top.upper) return variablesOf(top)
  const defaults = [profiles.get('default'), top, profiles.get('profile default')].filter((one) => one !== undefined)
  const chosen = defaults.find(hasVariables)
  if (chosen !== undefined) return variablesOf(chosen)
  const otherSource = defaults.find((one) => one.otherSource !== undefined)?.otherSource
  if (otherSource !== undefined)
    return `the default profile uses ${otherSource}, which Naru does not support. Give that profile an access key`
  const others = [...profiles.values()].filter(hasVariables)
  if (others.length > 1) return 'several profiles have an access key, so one must be named default'
  return variablesOf(others[0] ?? top)
}

function hasVariables(section: Section): boolean {
  return Object.keys(variablesOf(section)).length > 0
}

/** If a section has an access key in each spelling, the token of one must not be sent with the other. */
function variablesOf({ upper, lower }: Section): AwsEnvironment {
  if (KEY_ID in upper) return KEY_ID in lower ? upper : { ...lower, ...upper }
  return { ...upper, ...lower }
}
