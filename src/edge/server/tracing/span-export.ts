// Gives spans to a collector, as OTLP in JSON over HTTP. No request ever waits for it: spans are gathered in memory up to a bound, and sent
// some at a time. What finds no room, or what the collector does not take in time, is lost and counted.

import type { Counter, Events, Meter } from '../../../core/ports/index.ts'

const WAITING_MAX = 2_048
/** Written as text in one step of a millisecond or two. */
const AT_ONCE = 512
const EVERY_MS = 1_000
const PATIENCE_MS = 5_000
/** A broker that stops has no time for a collector that hangs. */
const LAST_PATIENCE_MS = 1_000

export interface SpanExportOptions {
  /** Such as `http://localhost:4318`; `/v1/traces` comes behind it. */
  readonly endpoint: string
  /** How the log calls it: the endpoint may hold a password. */
  readonly collector: string
  readonly clusterId: string
  readonly nodeId: number
  readonly version: string
  readonly events: Events
  readonly meter: Meter
}

export class SpanExport {
  readonly #options: SpanExportOptions
  readonly #address: string
  readonly #lost: Counter
  #waiting: object[] = []
  #timer: Timer | null = null
  #sending: Promise<void> | null = null
  /** Told once, until the collector takes spans again. */
  #isRefused = false
  #isClosed = false

  constructor(options: SpanExportOptions) {
    this.#options = options
    this.#address = `${options.endpoint.replace(/\/+$/, '')}/v1/traces`
    this.#lost = options.meter.counter('naru_traces_lost_total')
  }

  add(span: object): void {
    if (this.#waiting.length >= WAITING_MAX) return this.#lost.add(1)
    this.#waiting.push(span)
    if (this.#sending !== null) return
    if (this.#waiting.length >= AT_ONCE) this.#send()
    else this.#timer ??= setTimeout(() => this.#send(), EVERY_MS).unref()
  }

  /** Sends what is left, if that is soon done. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.race([this.#sending, Bun.sleep(LAST_PATIENCE_MS)])
    if (this.#timer !== null) clearTimeout(this.#timer)
    if (this.#waiting.length > 0) await this.#post(this.#waiting.splice(0), LAST_PATIENCE_MS)
  }

  #send(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    this.#sending = this.#post(this.#waiting.splice(0, AT_ONCE), PATIENCE_MS).finally(() => {
      this.#sending = null
      if (this.#waiting.length > 0 && !this.#isClosed) this.#send()
    })
  }

  async #post(spans: readonly object[], patienceMs: number): Promise<void> {
    let why: string
    try {
      const answer = await fetch(this.#address, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(this.#message(spans)),
        signal: AbortSignal.timeout(patienceMs),
      })
      await answer.body?.cancel()
      if (answer.ok) {
        this.#isRefused = false
        return
      }
      why = `status ${answer.status}`
    } catch (error) {
      why = error instanceof Error ? error.message : String(error)
    }
    this.#lost.add(spans.length)
    if (!this.#isRefused) this.#options.events.warn('traces-lost', { collector: this.#options.collector, why })
    this.#isRefused = true
  }

  #message(spans: readonly object[]): object {
    const { clusterId, nodeId, version } = this.#options
    const named = {
      'service.name': 'naru',
      'service.version': version,
      'service.instance.id': `${clusterId}/${nodeId}`,
    }
    const attributes = Object.entries(named).map(([key, stringValue]) => ({ key, value: { stringValue } }))
    return { resourceSpans: [{ resource: { attributes }, scopeSpans: [{ scope: { name: 'naru', version }, spans }] }] }
  }
}
