// Exports spans to a collector as OTLP JSON over HTTP. Requests never wait for the export: spans are buffered in memory
// up to a limit and sent in batches. Spans that exceed the buffer or that the collector does not accept in time are
// dropped and counted.

import type { Counter, EventLogger, Meter } from '../../../core/ports/index.ts'

const BUFFERED_SPANS_MAX = 2_048
/** Maximum number of spans per export request. Serializing them takes one to two milliseconds. */
const BATCH_SPANS_MAX = 512
const EXPORT_INTERVAL_MS = 1_000
const EXPORT_TIMEOUT_MS = 5_000
/** A shorter timeout for the final export, so that an unresponsive collector does not delay shutdown. */
const SHUTDOWN_EXPORT_TIMEOUT_MS = 1_000

export interface SpanExporterOptions {
  /** Base URL of the collector, such as `http://localhost:4318`. The exporter appends `/v1/traces`. */
  readonly endpoint: string
  /** The collector's name in the log. `endpoint` is not logged, because it may contain a password. */
  readonly collector: string
  readonly clusterId: string
  readonly nodeId: number
  readonly version: string
  readonly events: EventLogger
  readonly meter: Meter
}

export class SpanExporter {
  readonly #options: SpanExporterOptions
  readonly #address: string
  readonly #lost: Counter
  #buffered: object[] = []
  #timer: Timer | null = null
  #sending: Promise<void> | null = null
  /** True while exports are failing, so that the warning is logged only once per outage. */
  #isFailing = false
  #isClosed = false

  constructor(options: SpanExporterOptions) {
    this.#options = options
    this.#address = `${options.endpoint.replace(/\/+$/, '')}/v1/traces`
    this.#lost = options.meter.counter('naru_traces_lost_total')
  }

  add(span: object): void {
    if (this.#buffered.length >= BUFFERED_SPANS_MAX) return this.#lost.add(1)
    this.#buffered.push(span)
    if (this.#sending !== null) return
    if (this.#buffered.length >= BATCH_SPANS_MAX) this.#send()
    else this.#timer ??= setTimeout(() => this.#send(), EXPORT_INTERVAL_MS).unref()
  }

  /** Sends the remaining spans with a short timeout. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.race([this.#sending, Bun.sleep(SHUTDOWN_EXPORT_TIMEOUT_MS)])
    if (this.#timer !== null) clearTimeout(this.#timer)
    if (this.#buffered.length > 0) await this.#post(this.#buffered.splice(0), SHUTDOWN_EXPORT_TIMEOUT_MS)
  }

  #send(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    this.#sending = this.#post(this.#buffered.splice(0, BATCH_SPANS_MAX), EXPORT_TIMEOUT_MS).finally(() => {
      this.#sending = null
      if (this.#buffered.length > 0 && !this.#isClosed) this.#send()
    })
  }

  async #post(spans: readonly object[], timeoutMs: number): Promise<void> {
    let why: string
    try {
      const response = await fetch(this.#address, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(this.#message(spans)),
        signal: AbortSignal.timeout(timeoutMs),
      })
      await response.body?.cancel()
      if (response.ok) {
        this.#isFailing = false
        return
      }
      why = `status ${response.status}`
    } catch (error) {
      why = error instanceof Error ? error.message : String(error)
    }
    this.#lost.add(spans.length)
    if (!this.#isFailing) this.#options.events.warn('traces-lost', { collector: this.#options.collector, why })
    this.#isFailing = true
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
