// A secret in a file of its own: never an argument, which others can see.

import { readFileSync, statSync } from 'node:fs'

/** The group may read it, as orchestrators mount secrets; everyone may not. */
const EVERYONE = 0o007

export type SecretFile = { kind: 'secret'; text: string } | { kind: 'unusable'; why: string }

/** The text without space around it. */
export function readSecretFile(path: string, { allowsWorldAccess = false } = {}): SecretFile {
  try {
    if (!allowsWorldAccess && isWorldAccessible(path)) {
      return { kind: 'unusable', why: `${path} is accessible to all users on this host. Run chmod o= ${path}` }
    }
    return { kind: 'secret', text: readFileSync(path, 'utf8').trim() }
  } catch (error) {
    return { kind: 'unusable', why: error instanceof Error ? error.message : String(error) }
  }
}

export function isWorldAccessible(path: string): boolean {
  return process.platform !== 'win32' && (statSync(path).mode & EVERYONE) !== 0
}
