// Issuers of tokens, and what their roles allow, from the file that --jwt-file names:
//
//   {"issuers": {"corp": {"issuer": "https://id.example.org", "audience": "naru", "jwks": "https://id.example.org/jwks"}},
//    "roles": {"shop": [{"actions": ["read", "write"], "topics": ["orders"]}]}}
//
// It is a file and not metadata because it says whom the operator trusts, as certificates and the admin key do. Every broker is given the
// same.

import { readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { z } from 'zod'
import type { Grant } from '../../core/access/index.ts'
import { isWholeGrants } from './identity.ts'

export interface Issuer {
  /** The claim `iss` of its tokens. */
  readonly issuer: string
  /** One of the claim `aud`. */
  readonly audience: string
  /** Its public keys: where they are fetched, or the set itself. */
  readonly jwks: URL | object
  /** The path of the claim with the roles, such as `realm_access.roles`. */
  readonly roles: string
}

export interface Trust {
  /** By the name that principals carry. */
  readonly issuers: ReadonlyMap<string, Issuer>
  readonly roles: ReadonlyMap<string, readonly Grant[]>
  /** To see whether it has changed. */
  readonly text: string
}

/** By plain HTTP keys could be forged on their way, but for a helper process beside the broker. */
const KEYS_URL = /^https:\/\/|^http:\/\/(?:localhost|127\.0\.0\.1|\[::1\])[:/]/

const FileShape = z.strictObject({
  issuers: z.record(
    z.string().regex(/^[A-Za-z0-9._-]{1,64}$/, 'must have 1 to 64 letters, digits, ".", "_" or "-"'),
    z.strictObject({
      issuer: z.string().min(1),
      audience: z.string().min(1),
      jwks: z.string().min(1),
      roles: z.string().min(1).default('roles'),
    }),
  ),
  roles: z
    .record(
      z.string(),
      z.custom<readonly Grant[]>(
        isWholeGrants,
        'must be a list of grants, such as [{"actions":["read"],"topics":["orders"]}]',
      ),
    )
    .default({}),
})

/** Throws with a message for the operator. */
export function readTrust(path: string): Trust {
  const text = readFileSync(path, 'utf8')
  const read = FileShape.safeParse(jsonOf(path, text))
  if (!read.success) {
    const [{ path: at, message }] = read.error.issues
    throw new Error(`${path}: /${at.join('/')}: ${message}`)
  }
  const { issuers, roles } = read.data
  const named = Object.entries(issuers).map(([name, { jwks, ...issuer }]) => {
    return [name, { ...issuer, jwks: keysOf(path, jwks) }] as const
  })
  return { issuers: new Map(named), roles: new Map(Object.entries(roles)), text }
}

function keysOf(path: string, jwks: string): Issuer['jwks'] {
  if (KEYS_URL.test(jwks)) return new URL(jwks)
  if (jwks.includes('://')) throw new Error(`${path}: the key set URL ${jwks} must use https`)
  const file = resolve(dirname(path), jwks)
  return jsonOf(file, readFileSync(file, 'utf8')) as object
}

function jsonOf(path: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new Error(`${path} is not valid JSON`)
  }
}
