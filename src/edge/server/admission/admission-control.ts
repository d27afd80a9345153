// Admission control between the Host and Origin checks and the route handler: authentication, authorization, quotas and
// auditing. A request that cannot be admitted synchronously, for example because its credential is new to this broker,
// is checked again asynchronously.

import type { EventLogger, Meter } from '../../../core/foundation/ports/index.ts'
import {
  type AuditLog,
  type RequestAuthenticator,
  type AuthenticatedCaller,
  type PrincipalQuota,
  type QuotaRegistry,
  type AuthFailureThrottle,
  type TrustedProxies,
  type AuditDetails,
  type AuditEntry,
  describePresentedKey,
} from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import {
  type HttpRequestContext,
  FORWARDED_HEADER,
  takeAuditedSettings,
  auditDetailsOf,
  forwardAuditDetails,
  problemOfResponse,
  receiveAuditDetails,
} from '../../http/index.ts'
import {
  type Broker,
  charge,
  isDenial,
  OperationRecorder,
  type OperationRule,
  OPERATIONS,
  isAdministrative,
  Permit,
  type StepLog,
} from '../../operations/index.ts'
import { REQUEST_ID_HEADER } from '../request-log.ts'
import type { RouteMatch } from '../route.ts'
import { SQS_ROUTE_PATH } from '../sqs-routes.ts'
import {
  type AdmissionResult,
  authorizeRequest,
  authorizeAfterRefresh,
  extractCredential,
  extractTicketParam,
  type AuthRequestInfo,
  targetOf,
} from './authorize.ts'

type ClientConnection = Pick<AuthRequestInfo, 'request' | 'connection'>

/** The request reaches its handler only if `denied` is null. */
interface Admission {
  readonly permit: Permit
  readonly denied: Problem | null
}

export interface AdmissionDeps {
  readonly gate: RequestAuthenticator
  readonly meter: Meter
  readonly events: EventLogger
  /** Null if no quotas are enforced. */
  readonly quotas?: QuotaRegistry | null
  readonly strangers?: AuthFailureThrottle | null
  /** The reverse proxies whose forwarding headers identify the client. Null if there are none. */
  readonly proxies?: TrustedProxies | null
  /** Null if audit logging is disabled. */
  readonly audit?: AuditLog | null
}

const LONG_RUNNING_QUERY_PATTERN = /(?:^|&)(?:wait|follow|split)=/
const RESOURCE_FIELDS = [
  'topic',
  'partition',
  'group',
  'member',
  'queue',
  'broker',
  'key',
  'webhook',
  'schedule',
  'scheduled',
] as const

export class AdmissionController {
  readonly #deps: Required<Omit<AdmissionDeps, 'audit' | 'meter' | 'events'>>
  readonly #http: OperationRecorder
  readonly #sqs: OperationRecorder
  readonly #broker: Broker

  constructor(broker: Broker, deps: AdmissionDeps) {
    const { gate, quotas = null, strangers = null, proxies = null } = deps
    this.#deps = { gate, quotas, strangers, proxies }
    this.#http = new OperationRecorder('http', { ...deps, broker })
    this.#sqs = new OperationRecorder('sqs', { ...deps, broker })
    this.#broker = broker
  }

  admitSync(found: RouteMatch | null, requestInfo: AuthRequestInfo): Admission {
    const admission = authorizeRequest(this.#deps.gate, found, requestInfo)
    return this.#issue(admission, found, requestInfo)
  }

  /**
   * Repeats the admission asynchronously for a request that `admitSync` rejected. Throttles addresses that send many
   * invalid credentials.
   */
  async admitAsync(found: RouteMatch | null, requestInfo: AuthRequestInfo): Promise<Admission> {
    const { gate } = this.#deps
    const key = requestInfo.headers[FORWARDED_HEADER] === undefined ? extractCredential(requestInfo.headers) : undefined
    const admission = await authorizeAfterRefresh(gate, found, requestInfo, this.#broker.isStandalone)
    const isInvalid = typeof key === 'string' && admission.denied?.code === 'token-invalid'
    const throttled = isInvalid ? this.throttleFailure(requestInfo, key) : null
    const result = throttled === null ? admission : { caller: gate.unauthorizedCaller, denied: throttled }
    return this.#issue(result, found, requestInfo)
  }

  #issue(authorized: AdmissionResult, found: RouteMatch | null, requestInfo: AuthRequestInfo): Admission {
    const charged = this.#deps.quotas === null ? authorized : this.#applyQuotas(authorized, found, requestInfo)
    const claims =
      found === null || found.address instanceof Problem
        ? []
        : [{ rule: found.route, target: targetOf(found.address, requestInfo.queryText) }]
    return { permit: new Permit(this.#deps.gate, charged, claims), denied: charged.denied }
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
  chargeRequest(call: HttpRequestContext, rule: OperationRule): AdmissionResult {
    return this.#charge({ caller: call.caller, denied: null }, call, rule, false)
  }

  /** Arranges an entry for each topic that an admitted request creates as a side effect. */
  auditCreations(route: RouteMatch['route'], topic: string, call: HttpRequestContext): void {
    const mayCreate =
      route.audit !== undefined || (route.quota !== undefined && this.#broker.image.topicNamed(topic) === null)
    if (!mayCreate || route.needs === 'open') return
    const { principal, name: principalName } = call.caller
    const action = route.auditedAs ?? route.operation?.id ?? route.path
    call.caller = call.caller.withCreationListener((created) =>
      this.#http.auditCreation({ principal, principalName, address: this.#clientAddressOf(call), action }, created),
    )
  }

  /** Returns the log for the changes that a request makes on its way, as if each had been a request of its own. */
  stepLogOf(call: ClientConnection & Pick<HttpRequestContext, 'caller'>): StepLog {
    const recorder = this.#http
    const { principal, name: principalName } = call.caller
    return {
      isExact: recorder.isAuditing,
      record: (action, step) => {
        const entry = { principal, principalName, address: this.#clientAddressOf(call), action, ...step }
        recorder.audit(entry)
        recorder.changes.add(action, entry)
      },
    }
  }

  /** Counts a completed request, and writes its audit entry if it needs one. `seconds` is NaN for long polls and streams. */
  finish(found: RouteMatch | null, call: HttpRequestContext, response: Response, seconds: number): void {
    // An SQS request is never forwarded, and nothing has verified such a header on it or on any other open route.
    const isSqs = found?.route.path === SQS_ROUTE_PATH
    const isForwarded =
      call.headers[FORWARDED_HEADER] !== undefined && call.caller !== this.#deps.gate.unauthorizedCaller
    if (isForwarded && found?.route.needs !== 'open') return forwardAuditDetails(response)
    const { performed } = call
    const recorder = isSqs ? this.#sqs : this.#http
    const rule = performed?.rule ?? found?.route ?? OPERATIONS.getPage
    const problem = problemOfResponse(response)
    const topic = performed?.topic ?? (found === null || found.address instanceof Problem ? '' : found.address.topic)
    recorder.count(rule, seconds, performed?.problem ?? problem, topic)
    if (rule.audit !== undefined) receiveAuditDetails(response)
    const settings = rule.audit !== undefined || isSqs ? takeAuditedSettings(response) : null
    if (!recorder.isAuditing && rule.lists === undefined) return
    const details = isDenial(response.status) ? {} : changeDetailsOf(rule, response, problem)
    // Applications declare their queues and schedules at every start.
    if (details?.unchanged && settings === null && !isAdministrative(rule)) return
    if (details === null) return
    const entry = { ...this.#describe(found, call, response, settings), ...details }
    recorder.audit(entry)
    const operation = performed?.operation ?? rule.auditedAs ?? found?.route.operation?.id
    if (operation !== undefined && !isDenial(response.status)) recorder.changes.add(operation, entry)
  }

  #describe(
    found: RouteMatch | null,
    { request, caller, connection, headers }: HttpRequestContext,
    response: Response,
    settings: Record<string, string> | null,
  ): AuditEntry {
    const { status } = response
    const code = problemOfResponse(response)?.code ?? null
    const location = response.headers.get('location')
    const requestId = response.headers.get(REQUEST_ID_HEADER)
    const isUnauthenticated = isDenial(status) && caller === this.#deps.gate.unauthorizedCaller
    const credential =
      isUnauthenticated && (extractCredential(headers) ?? extractTicketParam(request.url.split('?')[1] ?? ''))
    return {
      principal: caller.principal,
      principalName: caller.name,
      address: this.#clientAddressOf({ request, connection }),
      action: found?.route.auditedAs ?? found?.route.operation?.id ?? found?.route.path ?? 'unknown',
      resource: { ...resourceOf(found), ...settings, ...(location !== null && { made: location }) },
      status,
      ...(code !== null && { code }),
      ...(requestId !== null && { requestId }),
      ...(typeof credential === 'string' && describePresentedKey(credential)),
    }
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
    return this.#charge(
      admission,
      requestInfo,
      found?.route ?? OPERATIONS.getPage,
      isLongRunningRequest(found, requestInfo.queryText),
    )
  }

  #charge(
    { caller, denied }: AdmissionResult,
    client: ClientConnection,
    rule: OperationRule,
    mayWait: boolean,
  ): AdmissionResult {
    const allowance = this.#allowanceOf(caller, client)
    if (allowance === null) return { caller, denied }
    const over = denied ?? charge(allowance, rule, 'requests', mayWait && !caller.permissions.isFree)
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

/** Returns null if the request needs no entry. */
function changeDetailsOf({ audit }: OperationRule, response: Response, problem: Problem | null): AuditDetails | null {
  const details = auditDetailsOf(response)
  if (details !== undefined) return details
  // An older coordinator reports no details, and neither does one whose response was lost.
  const mayHaveChanged = problem === null ? response.ok : problem.outcome !== 'none'
  return mayHaveChanged && audit !== undefined && audit !== 'reported' ? {} : null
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
