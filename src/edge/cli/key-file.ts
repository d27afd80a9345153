// Reads the API key of a command from its file, and reads it again when a broker refuses the secret.

import { statSync } from 'node:fs'
import { readSecretFile } from '../host/index.ts'
import { CommandError } from './output.ts'

/** Returns the current key. `renew` reads the file again, and returns true if a new request may succeed. */
export type RenewableKey = (() => string) & { readonly renew: () => boolean }

/** For this long after a new key was read, a refusal may still concern a request with the previous key. */
const RENEWAL_GRACE_MS = 2_000

export function openKeyFile(path: string): RenewableKey {
  let key = readKeyFile(path)
  let renewedAtMs = -Infinity
  const renew = (): boolean => {
    const latest = rereadKeyFile(path) ?? key
    if (latest !== key) renewedAtMs = performance.now()
    key = latest
    return performance.now() - renewedAtMs < RENEWAL_GRACE_MS
  }
  return Object.assign(() => key, { renew })
}

function readKeyFile(path: string): string {
  const read = readSecretFile(path)
  if (read.kind === 'unusable') throw new CommandError(`cannot use the key file: ${read.why}`)
  // A header value cannot contain other characters. Reject them here, because the error from the HTTP client would look
  // like a connection failure.
  if (!/^[!-~]+$/.test(read.text)) throw new CommandError(`cannot use the key file: ${path} must contain only the key`)
  return read.text
}

/** Returns null if the file has become unusable, or is a pipe, whose second read could block. */
function rereadKeyFile(path: string): string | null {
  try {
    return statSync(path).isFile() ? readKeyFile(path) : null
  } catch {
    return null
  }
}
