// Reads a secret from a file or a variable. Secrets are never passed as command-line arguments, which other users can see.

import { readFileSync, statSync } from 'node:fs'
import { isVariablePath, readVariable } from './secret-variable.ts'
import { readTextFile } from './text-file.ts'

/**
 * The permission bits for other users, which must be clear. Group access is allowed, because orchestrators mount
 * secrets that way.
 */
const WORLD_PERMISSION_BITS = 0o007

export type SecretFileResult = { kind: 'secret'; text: string } | { kind: 'unusable'; why: string }

/** Reads a secret file and trims surrounding whitespace. */
export function readSecretFile(path: string, { allowsWorldAccess = false, allowsUtf16 = true } = {}): SecretFileResult {
  try {
    const variable = readVariable(path)
    if (variable !== null) return { kind: 'secret', text: variable.trim() }
    if (!allowsWorldAccess && isWorldAccessible(path)) {
      return { kind: 'unusable', why: `${path} is accessible to all users on this host. Run chmod o= ${path}` }
    }
    return { kind: 'secret', text: (allowsUtf16 ? readTextFile(path) : readFileSync(path, 'utf8')).trim() }
  } catch (error) {
    return { kind: 'unusable', why: error instanceof Error ? error.message : String(error) }
  }
}

export function isWorldAccessible(path: string): boolean {
  return process.platform !== 'win32' && !isVariablePath(path) && (statSync(path).mode & WORLD_PERMISSION_BITS) !== 0
}
