// Admission control between the Host and Origin checks and the route handler: authentication, authorization, quotas and
// auditing. A request that cannot be admitted synchronously, for example because its credential is new to this broker,
// is checked again asynchronously.

import { ADMIN_PRINCIPAL } from '../../../core/cluster/index.ts'
import type { Audit, Gate, Quotas, Strangers } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import { type RouteLabel, type Call, PASSED_ON } from '../../http/index.ts'
import { REQUEST_ID } from '../request-log.ts'
import type { Found } from '../route.ts'
import { type Admission, authorise, authoriseLate, keyIn, type Shown } from './authorise.ts'

export interface AdmissionRules {
  readonly gate: Gate
  /** Null if no quotas are enforced. */
  readonly quotas?: Quotas | null
  readonly strangers?: Strangers | null
  /** Null if audit logging is disabled. */
  readonly audit?: Audit | null
}

/**
 * Administrative actions that are written to the audit log. Routine operations on records, members and transactions are
 * not.
 */
const AUDITED: ReadonlySet<string> = new Set(['create', 'alter', 'delete', 'operate', 'access'])
const REFUSED: ReadonlySet<number> = new Set([401, 403, 429])
const PRODUCES: ReadonlySet<RouteLabel> = new Set(['produce', 'produceToPartition', 'produceBatches', 'produceTopics'])
const LASTS = /(?:^|&)(?:wait|follow|split)=/
const RESOURCES = ['topic', 'partition', 'group', 'member', 'queue', 'broker', 'key'] as const

export class Admissions {
  readonly #rules: Required<AdmissionRules>
  readonly #isAlone: () => boolean

  /** `isStandalone` returns true if no other broker could have newer metadata. */
  constructor({ gate, quotas = null, strangers = null, audit = null }: AdmissionRules, isAlone: () => boolean) {
    this.#rules = { gate, quotas, strangers, audit }
    this.#isAlone = isAlone
  }

  now(found: Found | null, shown: Shown): Admission {
    const admission = authorise(this.#rules.gate, found, shown)
    return this.#rules.quotas === null ? admission : this.#metered(admission, found, shown)
  }

  /**
   * Repeats the admission asynchronously for a request that `admitSync` rejected. Throttles addresses that send many
   * invalid credentials.
   */
  async late(found: Found | null, shown: Shown): Promise<Admission> {
    const { gate, strangers } = this.#rules
    const key = shown.headers[PASSED_ON] === undefined ? keyIn(shown.headers) : undefined
    if (strangers === null || typeof key !== 'string' || !(gate.admit(key) instanceof Problem)) {
      return this.#metered(await authoriseLate(gate, found, shown, this.#isAlone()), found, shown)
    }
    const address = addressOf(shown)
    const waitMs = strangers.waitMs(address)
    if (waitMs > 0) return { caller: gate.nobody, denied: tooManyTries(waitMs) }
    const admission = await authoriseLate(gate, found, shown, this.#isAlone())
    if (admission.denied?.code === 'token-invalid') strangers.failed(address, key)
    return this.#metered(admission, found, shown)
  }

  /**
   * Writes the audit log entry for a completed request, if it needs one. `code` is the error code, or null on success.
   */
  answered(
    found: Found | null,
    { request, headers, caller, connection }: Call,
    response: Response,
    code: string | null,
  ): void {
    const { audit } = this.#rules
    if (audit === null || headers[PASSED_ON] !== undefined) return
    const { status } = response
    const isRefused = REFUSED.has(status)
    if (!isRefused && !(request.method !== 'GET' && status < 400 && isAudited(found))) return
    const made = response.headers.get('location')
    const requestId = response.headers.get(REQUEST_ID)
    const audited = {
      principal: caller.principal,
      address: addressOf({ request, connection }),
      action: found?.route.operation?.id ?? found?.route.path ?? 'unknown',
      resource: { ...resourceOf(found), ...(made !== null && { made }) },
      status,
      ...(code !== null && { code }),
      ...(requestId !== null && { requestId }),
    }
    if (isRefused) audit.refused(audited)
    else audit.changed(audited)
  }

  /**
   * Applies the caller's quotas. Forwarded requests were already counted by the first broker. The admin key is exempt,
   * so that an operator can always regain access.
   */
  #metered({ caller, denied }: Admission, found: Found | null, shown: Shown): Admission {
    const { quotas, gate } = this.#rules
    const isUncounted = caller === gate.nobody || caller.principal === ADMIN_PRINCIPAL
    if (quotas === null || isUncounted || shown.headers[PASSED_ON] !== undefined) return { caller, denied }
    const { quota, isFree } = caller.standing
    // Check this before looking up the client address, which requires a system call.
    if (!quotas.counts(quota, isFree)) return { caller, denied }
    const who = caller.isAnonymous ? `${caller.principal} ${addressOf(shown)}` : caller.principal
    const allowance = quotas.of(who, quota)
    const sends = PRODUCES.has(found?.route.label ?? 'control')
    const over =
      denied ??
      allowance.refusal('requests') ??
      (sends ? allowance.refusal('produceBytes') : null) ??
      (!isFree && mayLast(found, shown.queryText) ? allowance.waitingRefusal() : null)
    if (over === null) allowance.take('requests', 1)
    return { caller: caller.metered(allowance), denied: over }
  }
}

/** Returns true for a long poll or a stream, whose duration the client controls. */
export function mayLast(found: Found | null, queryText: string): boolean {
  return found?.route.isStream === true || (queryText !== '' && LASTS.test(queryText))
}

function isAudited(found: Found | null): boolean {
  const needs = found?.route.needs ?? 'open'
  return typeof needs !== 'string' && needs.some(([action]) => AUDITED.has(action))
}

function resourceOf(found: Found | null): Record<string, string | number> {
  const named: Record<string, string | number> = {}
  if (found === null || found.address instanceof Problem) return named
  for (const name of RESOURCES) {
    const value = found.address[name]
    if (value !== null && value !== '' && !(name === 'broker' && value === 0)) named[name] = value
  }
  return named
}

function addressOf({ request, connection }: Pick<Shown, 'request' | 'connection'>): string {
  return connection?.requestIP(request)?.address ?? ''
}

function tooManyTries(waitMs: number): Problem {
  const detail =
    'Too many requests with invalid credentials came from this address. Retry after the time in Retry-After.'
  const headers = { 'retry-after': String(Math.ceil(waitMs / 1_000)) }
  return new Problem('quota', detail, { quota: 'credentials', retryAfterMs: waitMs }, 'none', headers)
}
