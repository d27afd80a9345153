// An authenticator whose metadata, JWT issuer and clock the test controls.

import { afterAll } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import {
  type AccessImage,
  type ApiKeyImage,
  NEWEST_FEATURE_LEVEL,
  OPEN_ACCESS_IMAGE,
} from '../../../src/core/cluster/metadata/index.ts'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import {
  type AuthenticatedCaller,
  ForwardingSigner,
  generateApiKey,
  JwtVerifier,
  parseApiKey,
  RequestAuthenticator,
} from '../../../src/edge/auth/index.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { SimClock } from '../../sim/clock.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

export const READ_WRITE: Grant[] = [{ actions: ['read', 'write'], topics: ['t'] }]
export const SCOPE = { actions: ['read', 'write'], keys: ['k'], tags: ['a'], subject: 'ann' } as const

export const nameOf = (result: AuthenticatedCaller | Problem): string =>
  result instanceof Problem ? result.code : result.principal

export async function createIssuer() {
  const { folder, remove } = createScratchFolder('issuer')
  afterAll(remove)
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const keySet = JSON.stringify({ keys: [await exportJWK(publicKey)] })
  const path = join(folder, 'issuers.json')
  const configure = (fields: object = {}, name = 'corp', keys = keySet): void => {
    writeFileSync(join(folder, 'keys.json'), keys)
    const issuers = { [name]: { issuer: 'id', audience: 'naru', jwks: 'keys.json', ...fields } }
    writeFileSync(path, JSON.stringify({ issuers, roles: { app: READ_WRITE } }))
  }
  return {
    keySet,
    configure,
    open(fields?: object, warn: (event: string, fields: unknown) => void = () => {}): JwtVerifier {
      configure(fields)
      return new JwtVerifier(path, { warn })
    },
    sign: (claims: object = {}): Promise<string> =>
      new SignJWT({ iss: 'id', aud: 'naru', sub: 'ann', exp: 600, roles: ['app'], ...claims })
        .setProtectedHeader({ alg: 'ES256' })
        .sign(privateKey),
  }
}

export class AccessRig {
  readonly clock = new SimClock()
  readonly image = {
    access: { ...OPEN_ACCESS_IMAGE, mode: 'required' } as AccessImage,
    featureLevel: NEWEST_FEATURE_LEVEL,
    topicNamed: () => ({ config: { tickets: 'any' as const } }),
  }
  hasBegunDrain = false
  readonly member = { hasLease: true, catchUp: async (): Promise<unknown> => null }
  readonly adminKey = generateApiKey(randomFillSync)
  readonly gate: RequestAuthenticator
  readonly #startMs = this.clock.monotonic()
  onAccess = (_hasTopicChanged = false): void => {}

  constructor({ tokens = null as JwtVerifier | null, hasAdminKey = true, isClustered = true } = {}) {
    const signer = isClustered ? new ForwardingSigner(() => ['the secret of the cluster']) : null
    this.gate = new RequestAuthenticator(
      this,
      this.clock,
      hasAdminKey ? parseApiKey(this.adminKey) : null,
      signer,
      tokens,
    )
  }

  nowMs(): number {
    return this.clock.monotonic() - this.#startMs
  }

  change(fields: Partial<AccessImage>): this {
    this.image.access = { ...this.image.access, ...fields }
    this.onAccess()
    return this
  }

  /** Stores a new key, or replaces the one with this text. */
  putKey(fields: Partial<ApiKeyImage> = {}, text = generateApiKey(randomFillSync)): string {
    const { id, hash } = parseApiKey(text)!
    const key = {
      id,
      name: '',
      grants: READ_WRITE,
      expiresAt: null,
      createdAt: 0,
      createdBy: '',
      secrets: [{ hash, until: null }],
      ...fields,
    }
    this.change({ keys: this.image.access.keys.with(id, key) })
    return text
  }

  caller(credential?: string): AuthenticatedCaller {
    const caller = this.gate.authenticate(credential && `Bearer ${credential}`)
    if (caller instanceof Problem) throw new Error(caller.detail)
    return caller
  }

  async tokenCaller(token: Promise<string>): Promise<AuthenticatedCaller> {
    await this.gate.verifyJwt(`Bearer ${await token}`)
    return this.caller(await token)
  }

  ticket(
    issuer: AuthenticatedCaller,
    scope: Parameters<RequestAuthenticator['issueTicket']>[3] = null,
  ): AuthenticatedCaller {
    return this.gate.authenticateTicket(this.gate.issueTicket(issuer, ['t', 'u'], 60_000, scope)) as AuthenticatedCaller
  }
}
