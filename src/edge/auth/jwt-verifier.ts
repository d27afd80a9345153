// Verifies JWTs from external issuers with their public keys. The accepted algorithms are fixed and never taken from
// the token, so shared-secret and unsigned tokens are rejected.
//
// If an issuer is unreachable, its cached keys stay valid for a day, so an outage does not lock out token holders. Keys
// are refreshed every ten minutes, and when a token refers to an unknown key.

import {
  createLocalJWKSet,
  createRemoteJWKSet,
  customFetch,
  decodeJwt,
  errors,
  type JSONWebKeySet,
  jwtVerify,
} from 'jose'
import type { Grant } from '../../core/access/index.ts'
import { isPrincipal, TOKEN_PRINCIPAL_PREFIX } from '../../core/cluster/index.ts'
import { Problem } from '../wire/index.ts'
import { credentialProblem } from './caller.ts'
import { isRoleList, isValidGrantList, type TokenIdentity } from './identity.ts'
import { type JwtIssuer, readJwtTrustConfig, type JwtTrustConfig } from './issuers.ts'

const ALGORITHMS = ['EdDSA', 'Ed25519', 'ES256', 'RS256', 'PS256']
const SKEW_S = 30
const DAY_MS = 24 * 60 * 60_000
const KEYS_REFRESH_MS = 10 * 60_000
const KEYS_TIMEOUT_MS = 5_000
/**
 * Minimum interval between key set fetches, because an unauthenticated client can send any number of unknown key ids.
 */
const KEYS_COOLDOWN_MS = 5_000
const KEYS_BYTES_MAX = 1 << 20
const GRANTS_CLAIM = 'naru'

type LocalKeys = ReturnType<typeof createLocalJWKSet>
type RemoteKeys = ReturnType<typeof createRemoteJWKSet>

interface LoadedIssuer extends JwtIssuer {
  readonly name: string
  readonly keys: LocalKeys | RemoteKeys
  refreshedAtMs: number
}

export class JwtVerifier {
  readonly #path: string
  #trust: JwtTrustConfig
  #issuers: readonly LoadedIssuer[]

  /** Loads the issuer file. Throws an error with a message for the operator if it is invalid. */
  constructor(path: string) {
    this.#path = path
    this.#trust = readJwtTrustConfig(path)
    this.#issuers = loadIssuers(this.#trust)
  }

  /**
   * Reloads the issuer file and returns whether it changed. If it is invalid, throws and keeps the previous
   * configuration.
   */
  renew(): boolean {
    const trust = readJwtTrustConfig(this.#path)
    if (trust.text === this.#trust.text) return false
    const issuers = loadIssuers(trust)
    this.#trust = trust
    this.#issuers = issuers
    return true
  }

  /**
   * Returns the grants of a JWT identity, including those of its roles. Returns null if its issuer is no longer
   * trusted.
   */
  grantsOf({ principal, roles, grants }: TokenIdentity): readonly Grant[] | null {
    const [name] = principal.slice(TOKEN_PRINCIPAL_PREFIX.length).split('/')
    if (!this.#trust.issuers.has(name)) return null
    return [...grants, ...roles.flatMap((role) => this.#trust.roles.get(role) ?? [])]
  }

  async verify(token: string, nowMs: number): Promise<TokenIdentity | Problem> {
    const issuer = this.#issuerOf(token)
    if (issuer === null) return credentialProblem('token-invalid', 'The token was not issued by a trusted issuer')
    if ('reload' in issuer.keys && nowMs - issuer.refreshedAtMs > KEYS_REFRESH_MS) {
      const isFirst = issuer.refreshedAtMs === 0
      issuer.refreshedAtMs = nowMs
      // The first fetch is made and awaited by `jwtVerify` below.
      if (!isFirst) issuer.keys.reload().catch(() => {})
    }
    try {
      const { payload } = await jwtVerify(token, issuer.keys as LocalKeys, {
        algorithms: ALGORITHMS,
        issuer: issuer.issuer,
        audience: issuer.audience,
        clockTolerance: SKEW_S,
        requiredClaims: ['exp', 'sub'],
        currentDate: new Date(nowMs),
      })
      return identityFromClaims(issuer, payload, nowMs)
    } catch (error) {
      return verificationProblem(issuer, error)
    }
  }

  #issuerOf(token: string): LoadedIssuer | null {
    try {
      const { iss } = decodeJwt(token)
      return this.#issuers.find(({ issuer }) => issuer === iss) ?? null
    } catch {
      return null
    }
  }
}

function loadIssuers({ issuers }: JwtTrustConfig): LoadedIssuer[] {
  return [...issuers].map(([name, issuer]) => ({ ...issuer, name, keys: createKeySet(issuer), refreshedAtMs: 0 }))
}

function createKeySet({ jwks }: JwtIssuer): LocalKeys | RemoteKeys {
  if (!(jwks instanceof URL)) return createLocalJWKSet(jwks as JSONWebKeySet)
  return createRemoteJWKSet(jwks, {
    timeoutDuration: KEYS_TIMEOUT_MS,
    cooldownDuration: KEYS_COOLDOWN_MS,
    cacheMaxAge: DAY_MS,
    [customFetch]: boundedFetch,
  })
}

/** Fetches a key set, and throws if the response exceeds `KEYS_BYTES_MAX`. */
async function boundedFetch(url: string, options: RequestInit): Promise<Response> {
  const response = await fetch(url, options)
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of response.body ?? []) {
    bytes += part.length
    if (bytes > KEYS_BYTES_MAX) throw new Error(`the key set is larger than ${KEYS_BYTES_MAX} bytes`)
    parts.push(part)
  }
  return new Response(Buffer.concat(parts), { status: response.status })
}

function identityFromClaims(
  { name, roles: path }: LoadedIssuer,
  claims: Record<string, unknown>,
  nowMs: number,
): TokenIdentity | Problem {
  const { sub } = claims
  if (typeof sub !== 'string') return credentialProblem('token-invalid', 'The sub claim of the token must be a string')
  const principal = `${TOKEN_PRINCIPAL_PREFIX}${name}/${escapeSubject(sub)}`
  if (!isPrincipal(principal)) return credentialProblem('token-invalid', 'The sub claim of the token is too long')
  const expiresAt = Math.floor((Number(claims['exp']) + SKEW_S) * 1_000)
  if (expiresAt > nowMs + DAY_MS + 2 * SKEW_S * 1_000) {
    return credentialProblem(
      'token-invalid',
      'The token expires more than one day from now. Request a token with a shorter lifetime.',
    )
  }
  const roles = claimAt(claims, path) ?? []
  const grants = claims[GRANTS_CLAIM] ?? []
  if (!isRoleList(roles))
    return credentialProblem('token-invalid', `The ${path} claim of the token must be a list of roles`)
  if (!isValidGrantList(grants))
    return credentialProblem('token-invalid', `The ${GRANTS_CLAIM} claim of the token must be a list of grants`)
  return { principal, expiresAt, roles, grants }
}

/**
 * Escapes a JWT subject for use in a principal. Each disallowed character, including `+`, becomes `+` and its UTF-8
 * bytes in hexadecimal.
 */
function escapeSubject(subject: string): string {
  return subject.replace(/[^A-Za-z0-9._:/@-]/gu, (char) => `+${Buffer.from(char).toString('hex')}`)
}

function claimAt(claims: Record<string, unknown>, path: string): unknown {
  if (Object.hasOwn(claims, path)) return claims[path]
  let value: unknown = claims
  for (const name of path.split('.')) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) return undefined
    value = (value as Record<string, unknown>)[name]
  }
  return value
}

function verificationProblem({ name }: LoadedIssuer, error: unknown): Problem {
  if (error instanceof errors.JWTExpired) return credentialProblem('token-expired', 'The token has expired')
  if (error instanceof errors.JWTClaimValidationFailed) {
    return credentialProblem(
      'token-invalid',
      `The ${error.claim} claim of the token is missing or has a value that the broker does not accept`,
    )
  }
  const isTokenError =
    error instanceof errors.JWSSignatureVerificationFailed ||
    error instanceof errors.JWKSNoMatchingKey ||
    error instanceof errors.JWKSMultipleMatchingKeys ||
    error instanceof errors.JOSEAlgNotAllowed ||
    error instanceof errors.JOSENotSupported ||
    error instanceof errors.JWSInvalid ||
    error instanceof errors.JWTInvalid
  if (isTokenError)
    return credentialProblem('token-invalid', 'The signature of the token does not match any key of its issuer')
  return new Problem(
    'issuer-unreachable',
    `The broker cannot fetch the public keys of issuer ${name} to verify the token. Retry later.`,
  )
}
