// The audit log: a separate JSON-lines file that records changes and rejected requests. It contains principals and
// resources, but never records or credentials. If the disk is full, lines are dropped and counted in a
// metric, and requests continue.

import { closeSync, constants, openSync, writeSync } from 'node:fs'
import type { Meter } from '../../core/foundation/ports/index.ts'

/** What a request has changed. */
export interface AuditDetails {
  readonly changes?: Readonly<Record<string, { readonly from: unknown; readonly to: unknown }>>
  readonly parameters?: object
  readonly result?: object
  /** Set if the request has succeeded without changing anything. */
  readonly unchanged?: true
  /** The start of details that were too long to be forwarded. */
  readonly truncated?: string
}

export interface AuditEntry extends AuditDetails {
  readonly principal: string
  /** The name in the caller's token, if its issuer has a `nameClaim`. */
  readonly principalName?: string | undefined
  /** The client's network address. */
  readonly address: string
  /** The operation, as named in the API document. */
  readonly action: string
  readonly resource: Readonly<Record<string, string | number>>
  readonly status: number
  /** The error code, if the request was rejected. */
  readonly code?: string
  /** The request id, which also appears in the broker log and the response. */
  readonly requestId?: string
  /** The id of the API key in a credential that was rejected. The client has not proven that it has this key. */
  readonly presentedKey?: string
}

/**
 * Maximum number of rejections that are logged per second for each combination of principal, address and error code.
 * Further rejections are only counted, because unauthenticated clients can cause an unlimited number of them.
 */
const REFUSALS_PER_S = 10
const TRACKED_SOURCES_MAX = 10_000
const MODE = 0o600
/**
 * Non-blocking, so that a slow pipe reader cannot stall the broker. A line that does not fit in the pipe is dropped.
 */
const FLAGS = constants.O_APPEND | constants.O_CREAT | constants.O_WRONLY | constants.O_NONBLOCK

interface RejectionCount {
  readonly second: number
  count: number
}

export class AuditLog {
  readonly #path: string
  readonly #nowMs: () => number
  readonly #lost: { add(amount: number): void }
  readonly #refusals = new Map<string, RejectionCount>()
  #file: number

  /** Opens the audit file. Throws if it cannot be opened. */
  constructor(path: string, nowMs: () => number, meter: Meter) {
    this.#path = path
    this.#nowMs = nowMs
    this.#lost = meter.counter('naru_audit_lost_total')
    this.#file = openSync(path, FLAGS, MODE)
  }

  /** Reopens the file after log rotation. If that fails, keeps writing to the previous file. */
  reopen(): void {
    const before = this.#file
    try {
      this.#file = openSync(this.#path, FLAGS, MODE)
      closeSync(before)
    } catch {
      this.#lost.add(1)
    }
  }

  logChange(audited: AuditEntry): void {
    this.#write(audited)
  }

  logRejection(audited: AuditEntry): void {
    const which = `${audited.principal} ${audited.address} ${audited.code}`
    const second = Math.floor(this.#nowMs() / 1_000)
    const counter = this.#refusals.get(which)
    if (counter !== undefined && counter.second === second) {
      counter.count++
      if (counter.count <= REFUSALS_PER_S) this.#write(audited)
      return
    }
    if (counter === undefined && this.#refusals.size >= TRACKED_SOURCES_MAX) this.#refusals.clear()
    this.#refusals.set(which, { second, count: 1 })
    const suppressed = Math.max(0, (counter?.count ?? 0) - REFUSALS_PER_S)
    this.#write(suppressed === 0 ? audited : { ...audited, suppressed })
  }

  #write(audited: AuditEntry & { readonly suppressed?: number }): void {
    const line = `${JSON.stringify({ time: new Date(this.#nowMs()).toISOString(), ...audited })}\n`
    try {
      writeSync(this.#file, line)
    } catch {
      this.#lost.add(1)
    }
  }
}
