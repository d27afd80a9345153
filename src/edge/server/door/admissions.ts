// Who makes a request, whether that one may, and how much of this broker it may take: all that stands between the door and the route. What
// cannot be settled at once, because a credential was never seen here, is settled late.

import { ADMIN_PRINCIPAL } from '../../../core/cluster/index.ts'
import type { Audit, Gate, Quotas, Strangers } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import { type RouteLabel, type Call, PASSED_ON } from '../../http/index.ts'
import { REQUEST_ID } from '../request-log.ts'
import type { Found } from '../route.ts'
import { type Admission, authorise, authoriseLate, keyIn, type Shown } from './authorise.ts'

export interface AdmissionRules {
  readonly gate: Gate
  /** Null: everybody may take all there is. */
  readonly quotas?: Quotas | null
  readonly strangers?: Strangers | null
  /** Null: nothing is written down. */
  readonly audit?: Audit | null
}

/** Changes that an operator answers for. Records, members and transactions are the daily work of clients. */
const AUDITED: ReadonlySet<string> = new Set(['create', 'alter', 'delete', 'operate', 'access'])
const REFUSED: ReadonlySet<number> = new Set([401, 403, 429])
const PRODUCES: ReadonlySet<RouteLabel> = new Set(['produce', 'produceToPartition', 'produceBatches', 'produceTopics'])
const LASTS = /(?:^|&)(?:wait|follow|split)=/
const RESOURCES = ['topic', 'partition', 'group', 'member', 'queue', 'broker', 'key'] as const

export class Admissions {
  readonly #rules: Required<AdmissionRules>
  readonly #isAlone: () => boolean

  /** `isAlone`: no other broker could know more. */
  constructor({ gate, quotas = null, strangers = null, audit = null }: AdmissionRules, isAlone: () => boolean) {
    this.#rules = { gate, quotas, strangers, audit }
    this.#isAlone = isAlone
  }

  now(found: Found | null, shown: Shown): Admission {
    const admission = authorise(this.#rules.gate, found, shown)
    return this.#rules.quotas === null ? admission : this.#metered(admission, found, shown)
  }

  /** For whom `now` has refused. */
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

  /** Called when a request was answered. `code`: why it was refused. */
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

  /** What another broker passes on was counted there. The key of the file is the way back in, whatever else goes on. */
  #metered({ caller, denied }: Admission, found: Found | null, shown: Shown): Admission {
    const { quotas, gate } = this.#rules
    const isUncounted = caller === gate.nobody || caller.principal === ADMIN_PRINCIPAL
    if (quotas === null || isUncounted || shown.headers[PASSED_ON] !== undefined) return { caller, denied }
    const { quota, isFree } = caller.standing
    // Before the address is asked for, which is a call of the kernel.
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

/** Whether the request may wait on purpose, or takes as long as its client does. */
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
