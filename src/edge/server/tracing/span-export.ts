// Exports spans to a collector as OTLP JSON over HTTP. Requests never wait for the export: spans are buffered in memory
// up to a limit and sent in batches. Spans that exceed the buffer or that the collector does not accept in time are
// dropped and counted.

import type { Counter, Events, Meter } from '../../../core/ports/index.ts'

const WAITING_MAX = 2_048
/** Maximum number of spans per export request. Serializing them takes one to two milliseconds. */
const AT_ONCE = 512
const EVERY_MS = 1_000
const PATIENCE_MS = 5_000
/** A shorter timeout for the final export, so that an unresponsive collector does not delay shutdown. */
const LAST_PATIENCE_MS = 1_000

export interface SpanExportOptions {
  /** Base URL of the collector, such as `http://localhost:4318`. The exporter appends `/v1/traces`. */
  readonly endpoint: string
  /** The collector's name in the log. `endpoint` is not logged, because it may contain a password. */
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
  /** True while exports are failing, so that the warning is logged only once per outage. */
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

  /** Sends the remaining spans with a short timeout. */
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
