// Parses a key file, which has the syntax of a shell script or of AWS's credentials file.

import type { AwsEnvironment } from './aws-http.ts'

const KEY_LINE =
  /^\s*(?:export\s+)?(AWS_ACCESS_KEY_ID|AWS_SECRET_ACCESS_KEY|AWS_SESSION_TOKEN)\s*=\s*["']?([^"'\s]+)["']?\s*$/i
const PROFILE_LINE = /^\s*\[(.*)\]/

/**
 * Returns the variables that the file sets, with upper-case names. Lower-case names count only if no upper-case name sets
 * a key. They are taken from the profile `default`, or from the only profile that has any, so profiles are never mixed.
 */
export function parseKeyFile(text: string): AwsEnvironment {
  const variables: Record<string, string> = {}
  const profiles = new Map<string, Record<string, string>>()
  let profile = 'default'
  for (const line of text.split('\n')) {
    profile = PROFILE_LINE.exec(line)?.[1].trim() ?? profile
    const match = KEY_LINE.exec(line)
    if (match === null) continue
    const [, name, value] = match
    if (name === name.toUpperCase()) variables[name] = value
    else profiles.set(profile, { ...profiles.get(profile), [name.toUpperCase()]: value })
  }
  if ('AWS_ACCESS_KEY_ID' in variables) return variables
  return (profiles.size === 1 ? profiles.values().next().value : profiles.get('default')) ?? {}
}
