// Counts and audits the finished operations of one transport. The broker that the client has contacted records them, so
// a forwarded request counts once.

import type { Counter, EventLogger, Histogram, Meter } from '../../../core/foundation/ports/index.ts'
import type { AuditEntry, AuditLog } from '../../auth/index.ts'
import { type Broker, coreOf } from '../broker.ts'
import type { OperationRule, RouteLabel } from './rule.ts'
import { describeCreation } from './audited-changes.ts'
import { ChangeLister } from './change-list.ts'

export type Transport = 'http' | 'websocket' | 'sqs' | 'kafka'

export interface RecorderDeps {
  readonly broker: Broker
  readonly meter: Meter
  readonly events: EventLogger
  readonly audit?: AuditLog | null
}

/** Why an operation has failed. */
export interface Refusal {
  /** The HTTP status, or its equivalent. */
  readonly status: number
  /** An error code of the transport. The codes are a fixed set, so clients cannot create further series. */
  readonly code: string
}

interface RouteSeries {
  readonly seconds: Histogram
  /** By status class. */
  readonly requests: Counter[]
}

const DENIAL_STATUSES: ReadonlySet<number> = new Set([401, 403, 429])
/** The codes of all transports with which the settings of a topic refuse a write. */
const SETTING_REFUSALS: ReadonlySet<string> = new Set([
  'key-required',
  'key-index-off',
  'record-too-large',
  'unsupported',
  'INVALID_RECORD',
  'MESSAGE_TOO_LARGE',
  'POLICY_VIOLATION',
])
/** A refused write is logged once in this time for each error code. */
const LOG_INTERVAL_MS = 60_000

export function isDenial(status: number): boolean {
  return DENIAL_STATUSES.has(status)
}

export class OperationRecorder {
  readonly isAuditing: boolean
  readonly changes: ChangeLister
  readonly #transport: Transport
  readonly #deps: RecorderDeps
  readonly #routes = new Map<RouteLabel, RouteSeries>()
  readonly #refusals = new Map<string, { readonly counter: Counter; loggedAtMs: number }>()

  constructor(transport: Transport, deps: RecorderDeps) {
    this.isAuditing = (deps.audit ?? null) !== null
    this.changes = new ChangeLister(transport, deps.broker, deps.events)
    this.#transport = transport
    this.#deps = deps
  }

  /** Counts an operation. `seconds` is NaN if the client chose how long it took. */
  count(rule: OperationRule, seconds: number, refusal: Refusal | null, topic = ''): void {
    const route = rule.label ?? 'control'
    const series = this.#routes.get(route) ?? this.#addRoute(route)
    const statusClass = refusal === null ? 2 : Math.trunc(refusal.status / 100)
    series.requests[statusClass] ??= this.#deps.meter.counter('naru_requests_total', {
      transport: this.#transport,
      route,
      status: `${statusClass}xx`,
    })
    series.requests[statusClass].add(1)
    if (seconds >= 0) series.seconds.observe(seconds)
    if (refusal !== null) this.countRefusal(rule, refusal, topic)
  }

  /** Writes a change or a denial to the audit log. */
  audit(entry: AuditEntry): void {
    if (isDenial(entry.status)) this.#deps.audit?.logRejection(entry)
    else this.#deps.audit?.logChange(entry)
  }

  /** Audits a topic that the operation `action` has created as a side effect. */
  auditCreation(
    {
      principal,
      principalName,
      address,
      action,
    }: Pick<AuditEntry, 'principal' | 'principalName' | 'address' | 'action'>,
    topic: string,
  ): void {
    const details = describeCreation(this.#deps.broker, topic)
    this.audit({
      principal,
      principalName,
      address,
      action: 'autoCreateTopic',
      resource: { topic, via: action },
      status: 201,
      ...details,
    })
  }

  #addRoute(route: RouteLabel): RouteSeries {
    const seconds = this.#deps.meter.histogram('naru_request_seconds', { transport: this.#transport, route })
    const series = { seconds, requests: [] }
    this.#routes.set(route, series)
    return series
  }

  /** Counts an error. Call it directly only for an operation that was counted when it began. */
  countRefusal({ quota }: OperationRule, { code }: Refusal, name = ''): void {
    const { broker, meter, events } = this.#deps
    const transport = this.#transport
    const known = this.#refusals.getOrInsertComputed(code, () => ({
      counter: meter.counter('naru_refusals_total', { transport, code }),
      loggedAtMs: -Infinity,
    }))
    known.counter.add(1)
    if (quota !== 'produceBytes') return
    const topic = broker.image.topicNamed(name)
    const nowMs = broker.monotonicMs()
    if (topic !== null && SETTING_REFUSALS.has(code))
      coreOf(broker).changes.troubles.note('writes-refused', topic, `${code} over ${transport}`, nowMs)
    if (nowMs - known.loggedAtMs < LOG_INTERVAL_MS) return
    known.loggedAtMs = nowMs
    events.info('write-refused', { transport, topic: topic?.name ?? null, code })
  }
}
