// Admission control between the Host and Origin checks and the route handler: authentication, authorization, quotas and
// auditing. A request that cannot be admitted synchronously, for example because its credential is new to this broker,
// is checked again asynchronously.

import type {
  AuditLog,
  RequestAuthenticator,
  AuthenticatedCaller,
  PrincipalQuota,
  QuotaRegistry,
  AuthFailureThrottle,
  TrustedProxies,
} from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import { type RouteLabel, type HttpRequestContext, FORWARDED_HEADER, takeAuditedSettings } from '../../http/index.ts'
import { REQUEST_ID_HEADER } from '../request-log.ts'
import type { RouteMatch } from '../route.ts'
import { SQS_ROUTE_PATH } from '../sqs-routes.ts'
import {
  type AdmissionResult,
  authorizeRequest,
  authorizeAfterRefresh,
  extractCredential,
  type AuthRequestInfo,
} from './authorize.ts'

type ClientConnection = Pick<AuthRequestInfo, 'request' | 'connection'>

export interface AdmissionDeps {
  readonly gate: RequestAuthenticator
  /** Null if no quotas are enforced. */
  readonly quotas?: QuotaRegistry | null
  readonly strangers?: AuthFailureThrottle | null
  /** The reverse proxies whose forwarding headers identify the client. Null if there are none. */
  readonly proxies?: TrustedProxies | null
  /** Null if audit logging is disabled. */
  readonly audit?: AuditLog | null
}

/**
 * Administrative actions that are written to the audit log. Routine operations on records, members and transactions are
 * not.
 */
const AUDITED_ACTIONS: ReadonlySet<string> = new Set(['create', 'alter', 'delete', 'operate', 'access', 'push'])
const DENIAL_STATUSES: ReadonlySet<number> = new Set([401, 403, 429])
const PRODUCE_ROUTES: ReadonlySet<RouteLabel> = new Set([
  'produce',
  'produceToPartition',
  'produceBatches',
  'produceTopics',
  'writeKey',
])
const LONG_RUNNING_QUERY_PATTERN = /(?:^|&)(?:wait|follow|split)=/
const RESOURCE_FIELDS = ['topic', 'partition', 'group', 'member', 'queue', 'broker', 'key', 'webhook'] as const

export class AdmissionController {
  readonly #deps: Required<AdmissionDeps>
  readonly #isStandalone: () => boolean

  /** `isStandalone` returns true if no other broker could have newer metadata. */
  constructor(
    { gate, quotas = null, strangers = null, proxies = null, audit = null }: AdmissionDeps,
    isStandalone: () => boolean,
  ) {
    this.#deps = { gate, quotas, strangers, proxies, audit }
    this.#isStandalone = isStandalone
  }

  admitSync(found: RouteMatch | null, requestInfo: AuthRequestInfo): AdmissionResult {
    const admission = authorizeRequest(this.#deps.gate, found, requestInfo)
    return this.#deps.quotas === null ? admission : this.#applyQuotas(admission, found, requestInfo)
  }

  /**
   * Repeats the admission asynchronously for a request that `admitSync` rejected. Throttles addresses that send many
   * invalid credentials.
   */
  async admitAsync(found: RouteMatch | null, requestInfo: AuthRequestInfo): Promise<AdmissionResult> {
    const { gate } = this.#deps
    const key = requestInfo.headers[FORWARDED_HEADER] === undefined ? extractCredential(requestInfo.headers) : undefined
    const admission = await authorizeAfterRefresh(gate, found, requestInfo, this.#isStandalone())
    const isInvalid = typeof key === 'string' && admission.denied?.code === 'token-invalid'
    const throttled = isInvalid ? this.throttleFailure(requestInfo, key) : null
    if (throttled !== null) return { caller: gate.unauthorizedCaller, denied: throttled }
    return this.#applyQuotas(admission, found, requestInfo)
  }

  /** Counts an invalid credential. Returns an error if the client's address has sent too many. */
  throttleFailure(client: ClientConnection, credential: string): Problem | null {
    const { strangers } = this.#deps
    if (strangers === null) return null
    const address = this.#clientAddressOf(client)
    const waitMs = strangers.waitMs(address)
    if (waitMs > 0) return tooManyAttemptsProblem(waitMs)
    strangers.recordFailure(address, credential)
    return null
  }

  /** Applies the quotas to a request whose handler has authenticated the caller. */
  chargeRequest(call: HttpRequestContext, sends: boolean): AdmissionResult {
    return this.#charge({ caller: call.caller, denied: null }, call, sends, false)
  }

  /**
   * Writes the audit log entry for a completed request, if it needs one. `code` is the error code, or null on success.
   */
  auditResponse(
    found: RouteMatch | null,
    { request, headers, caller, connection }: HttpRequestContext,
    response: Response,
    code: string | null,
  ): void {
    const { audit } = this.#deps
    // An SQS request is never forwarded, and nothing has verified such a header on it.
    const isSqs = found?.route.path === SQS_ROUTE_PATH
    if (headers[FORWARDED_HEADER] !== undefined && !isSqs) return
    const settings = found?.route.method === 'PUT' || isSqs ? takeAuditedSettings(response) : null
    if (audit === null) return
    const { status } = response
    const isRefused = DENIAL_STATUSES.has(status)
    const isChange = request.method !== 'GET' && request.method !== 'HEAD' && status < 400
    if (!isRefused && !(isChange && (settings !== null || isAudited(found)))) return
    const location = response.headers.get('location')
    const requestId = response.headers.get(REQUEST_ID_HEADER)
    const audited = {
      principal: caller.principal,
      address: this.#clientAddressOf({ request, connection }),
      action: found?.route.operation?.id ?? found?.route.path ?? 'unknown',
      resource: { ...resourceOf(found), ...settings, ...(location !== null && { made: location }) },
      status,
      ...(code !== null && { code }),
      ...(requestId !== null && { requestId }),
    }
    if (isRefused) audit.logRejection(audited)
    else audit.logChange(audited)
  }

  /**
   * Applies the caller's quotas. Forwarded requests were already counted by the first broker, except for the records
   * that they make a coordinator write or return.
   */
  #applyQuotas(admission: AdmissionResult, found: RouteMatch | null, requestInfo: AuthRequestInfo): AdmissionResult {
    if (requestInfo.headers[FORWARDED_HEADER] !== undefined) {
      const allowance = this.#allowanceOf(admission.caller, requestInfo)
      return allowance === null ? admission : { ...admission, caller: admission.caller.withByteQuota(allowance) }
    }
    const sends = PRODUCE_ROUTES.has(found?.route.label ?? 'control')
    return this.#charge(admission, requestInfo, sends, isLongRunningRequest(found, requestInfo.queryText))
  }

  #charge(
    { caller, denied }: AdmissionResult,
    client: ClientConnection,
    sends: boolean,
    mayWait: boolean,
  ): AdmissionResult {
    const allowance = this.#allowanceOf(caller, client)
    if (allowance === null) return { caller, denied }
    const over =
      denied ??
      allowance.refusal('requests') ??
      (sends ? allowance.refusal('produceBytes') : null) ??
      (mayWait && !caller.permissions.isFree ? allowance.waitingRefusal() : null)
    if (over === null) allowance.take('requests', 1)
    return { caller: caller.withQuota(allowance), denied: over }
  }

  /** Returns null if no quota applies. */
  #allowanceOf(caller: AuthenticatedCaller, client: ClientConnection): PrincipalQuota | null {
    const { quotas, gate } = this.#deps
    if (quotas === null || caller === gate.unauthorizedCaller) return null
    return quotas.ofCaller(caller, () => this.#clientAddressOf(client))
  }

  #clientAddressOf({ request, connection }: ClientConnection): string {
    const peer = connection?.requestIP(request)?.address ?? ''
    return this.#deps.proxies?.resolveClientAddress(peer, request.headers) ?? peer
  }
}

/** Returns true for a long poll or a stream, whose duration the client controls. */
export function isLongRunningRequest(found: RouteMatch | null, queryText: string): boolean {
  return found?.route.isStream === true || (queryText !== '' && LONG_RUNNING_QUERY_PATTERN.test(queryText))
}

function isAudited(found: RouteMatch | null): boolean {
  const needs = found?.route.needs ?? 'open'
  return typeof needs !== 'string' && needs.some(([action]) => AUDITED_ACTIONS.has(action))
}

function resourceOf(found: RouteMatch | null): Record<string, string | number> {
  const named: Record<string, string | number> = {}
  if (found === null || found.address instanceof Problem) return named
  for (const name of RESOURCE_FIELDS) {
    const value = found.address[name]
    if (value !== null && value !== '' && !(name === 'broker' && value === 0)) named[name] = value
  }
  return named
}

function tooManyAttemptsProblem(waitMs: number): Problem {
  const detail =
    'Too many requests with invalid credentials came from this address. Retry after the time in Retry-After.'
  const headers = { 'retry-after': String(Math.ceil(waitMs / 1_000)) }
  return new Problem('quota', detail, { quota: 'credentials', retryAfterMs: waitMs }, 'none', headers)
}
