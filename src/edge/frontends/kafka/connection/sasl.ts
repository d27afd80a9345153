// Authenticates a connection with SASL. The PLAIN password or the OAUTHBEARER token is an API key or a JWT. A client may
// authenticate again to extend its session, but only as the same principal.

import { ANONYMOUS_PRINCIPAL } from '../../../../core/cluster/metadata/index.ts'
import { type AuthenticatedCaller, type AuthFailureThrottle, describePresentedKey } from '../../../auth/index.ts'
import { Problem } from '../../../wire/index.ts'
import { ErrorCode, Failure, SUCCESS } from '../protocol/errors.ts'
import type { KafkaResponse } from '../protocol/frames.ts'
import { ProtocolError } from '../protocol/message-reader.ts'
import type { HandlerContext } from '../requests/context.ts'

/** For each mechanism, returns the credential in the client's message (RFC 4616 and RFC 7628). */
const MECHANISMS: ReadonlyMap<string, (message: string) => string | undefined> = new Map([
  ['PLAIN', (message: string) => message.split('\0').at(2)],
  [
    'OAUTHBEARER',
    (message: string) =>
      message
        .split('\x01')
        .find((pair) => /^auth=bearer /i.test(pair))
        ?.slice(12),
  ],
])
/** Clients convert the lifetime to nanoseconds, which must not overflow. */
const SESSION_MS_MAX = 24 * 60 * 60_000

export interface SaslDeps extends Pick<HandlerContext, 'broker' | 'gate' | 'recorder'> {
  readonly strangers: AuthFailureThrottle
}

export class SaslExchange {
  /** After version 0 of the handshake, the client sends its message in a bare frame instead of a request. */
  state: 'idle' | 'awaiting-request' | 'awaiting-bare-frame' | 'failed' = 'idle'
  caller: AuthenticatedCaller
  readonly #deps: SaslDeps
  readonly #address: string
  #mechanism = ''

  constructor(deps: SaslDeps, address: string) {
    this.#deps = deps
    this.#address = address
    this.caller = deps.gate.callerForIdentity(ANONYMOUS_PRINCIPAL)
  }

  handshake(mechanism: string, version: number): KafkaResponse<'SaslHandshake'> {
    const isKnown = MECHANISMS.has(mechanism)
    this.#mechanism = mechanism
    this.state = !isKnown ? 'failed' : version === 0 ? 'awaiting-bare-frame' : 'awaiting-request'
    return { errorCode: isKnown ? 0 : ErrorCode.UNSUPPORTED_SASL_MECHANISM, mechanisms: [...MECHANISMS.keys()] }
  }

  async authenticate(message: Uint8Array): Promise<KafkaResponse<'SaslAuthenticate'>> {
    const { gate, broker } = this.#deps
    if (this.state === 'idle') return new Failure('ILLEGAL_SASL_STATE', 'SaslHandshake must come first')
    this.state = 'failed'
    const authorization = `Bearer ${MECHANISMS.get(this.#mechanism)?.(new TextDecoder().decode(message))?.trim() ?? ''}`
    const caller = gate.ignores(authorization) ? this.caller : await gate.authenticateWithRefresh(authorization)
    if (caller instanceof Problem) return this.#reject(authorization, caller)
    if (!this.caller.isAnonymous && caller.principal !== this.caller.principal)
      return new Failure('SASL_AUTHENTICATION_FAILED', 'A connection cannot change its principal')
    this.caller = caller
    this.state = 'idle'
    const { expiresAt } = caller.permissions
    const sessionLifetimeMs = expiresAt === null ? 0 : Math.min(Math.max(1, expiresAt - broker.nowMs()), SESSION_MS_MAX)
    return { ...SUCCESS, sessionLifetimeMs }
  }

  #reject(authorization: string, { code, detail }: Problem): Failure {
    const { broker, recorder, strangers } = this.#deps
    const address = this.#address
    // Clients never retry a failed authentication, so a credential that cannot be checked now only ends the connection.
    if ((code !== 'token-invalid' && code !== 'token-expired') || !broker.member.hasLease)
      throw new ProtocolError(detail)
    const action = 'kafka:SaslAuthenticate'
    recorder.audit({
      principal: ANONYMOUS_PRINCIPAL,
      address,
      action,
      resource: {},
      status: 401,
      code,
      ...describePresentedKey(authorization),
    })
    if (strangers.waitMs(address) > 0)
      return new Failure('SASL_AUTHENTICATION_FAILED', 'Too many invalid credentials came from this address')
    if (code === 'token-invalid') strangers.recordFailure(address, authorization)
    return new Failure('SASL_AUTHENTICATION_FAILED', `The password must be a valid API key or JWT. ${detail}`)
  }
}
