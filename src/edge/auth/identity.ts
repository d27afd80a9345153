// The serialized identity of an authenticated caller, as used in forwarded requests and tickets. For an API key the
// principal suffices, because keys are in the metadata. JWT claims are not stored, so they are serialized with the
// principal.

import { type Grant, validateGrants, isGrantList } from '../../core/foundation/access/index.ts'
import { TOKEN_PRINCIPAL_PREFIX } from '../../core/cluster/metadata/index.ts'

/** The identity and claims of a caller that authenticated with a JWT. */
export interface TokenIdentity {
  /** The principal, in the form `jwt:<issuer>/<subject>`. */
  readonly principal: string
  readonly expiresAt: number
  /** The roles in the token. The issuer file maps them to grants. */
  readonly roles: readonly string[]
  /** The grants contained in the token itself. */
  readonly grants: readonly Grant[]
}

export const ROLES_MAX = 256

export function serializeTokenIdentity({ principal, expiresAt, roles, grants }: TokenIdentity): string {
  return JSON.stringify([principal, expiresAt, roles, grants])
}

/** Parses a serialized JWT identity. Returns null if the text is a plain principal or is malformed. */
export function parseTokenIdentity(text: string): TokenIdentity | null {
  if (!text.startsWith('[')) return null
  try {
    const [principal, expiresAt, roles, grants] = JSON.parse(text) as unknown[]
    if (typeof principal !== 'string' || !principal.startsWith(TOKEN_PRINCIPAL_PREFIX)) return null
    if (!Number.isSafeInteger(expiresAt) || !isRoleList(roles) || !isValidGrantList(grants)) return null
    return { principal, expiresAt: Number(expiresAt), roles, grants }
  } catch {
    return null
  }
}

export function isRoleList(value: unknown): value is string[] {
  return Array.isArray(value) && value.length <= ROLES_MAX && value.every((role) => typeof role === 'string')
}

export function isValidGrantList(value: unknown): value is readonly Grant[] {
  return isGrantList(value) && validateGrants(value).length === 0
}
