// Exports spans to a collector as OTLP JSON over HTTP. Requests never wait for the export: spans are buffered in memory
// up to a limit and sent in batches. Spans that exceed the buffer or that the collector does not accept in time are
// dropped and counted. Retries and partial successes follow the OTLP specification. OpenTelemetry's own exporter
// reports a partial success as a success, so the rejected spans could not be counted.

import type { Counter, EventLogger, Meter } from '../../../core/foundation/ports/index.ts'
import type { OtlpSettings } from './otlp-settings.ts'

const BUFFERED_SPANS_MAX = 2_048
/** Maximum number of spans per export request. Serializing them takes one to two milliseconds. */
const BATCH_SPANS_MAX = 512
const EXPORT_INTERVAL_MS = 1_000
const RETRYABLE_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504])
const FIRST_BACKOFF_MS = 250
/** Longest pause between batches that a collector can request with Retry-After. */
const THROTTLE_MS_MAX = 60_000
const RESPONSE_BYTES_MAX = 64 * 1024
/** A shorter timeout for the final export, so that an unresponsive collector does not delay shutdown. */
const SHUTDOWN_EXPORT_TIMEOUT_MS = 1_000

export interface SpanExporterOptions {
  readonly settings: OtlpSettings
  /** The collector's name in the log. The endpoint is not logged, because it may contain a password. */
  readonly collector: string
  readonly clusterId: string
  readonly nodeId: number
  readonly version: string
  readonly events: EventLogger
  readonly meter: Meter
}

interface ExportFailure {
  readonly why: string
  readonly rejectedSpans: number
  readonly isRetryable: boolean
  readonly retryAfterMs?: number
}

/** The JSON body of a successful export. OTLP encodes 64-bit integers as strings or numbers. */
interface ExportResponse {
  readonly partialSuccess?: { readonly rejectedSpans?: string | number; readonly errorMessage?: string }
}

export class SpanExporter {
  readonly #options: SpanExporterOptions
  readonly #headers: Headers
  readonly #lost: Counter
  #buffered: object[] = []
  #timer: Timer | null = null
  #sending: Promise<void> | null = null
  /** True while exports are failing, so that the warning is logged only once per outage. */
  #isFailing = false
  #isClosed = false

  constructor(options: SpanExporterOptions) {
    this.#options = options
    this.#headers = new Headers(options.settings.headers)
    this.#headers.set('content-type', 'application/json')
    if (options.settings.isGzip) this.#headers.set('content-encoding', 'gzip')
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
    this.#sending = this.#post(this.#buffered.splice(0, BATCH_SPANS_MAX), this.#options.settings.timeoutMs).finally(
      () => {
        this.#sending = null
        if (this.#buffered.length > 0 && !this.#isClosed) this.#send()
      },
    )
  }

  /** Exports one batch, with retries for up to `timeoutMs`. Counts and logs the spans that the collector did not accept. */
  async #post(spans: readonly object[], timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs
    const json = JSON.stringify(this.#message(spans))
    const body = this.#options.settings.isGzip ? Bun.gzipSync(json) : json
    let failure = await this.#attempt(body, spans.length, deadlineMs)
    for (let backoffMs = FIRST_BACKOFF_MS; failure?.isRetryable === true && !this.#isClosed; backoffMs *= 2) {
      const waitMs = Math.max(failure.retryAfterMs ?? 0, backoffMs * (0.5 + Math.random()))
      if (performance.now() + waitMs >= deadlineMs) break
      await new Promise((resolve) => setTimeout(resolve, waitMs).unref())
      failure = await this.#attempt(body, spans.length, deadlineMs)
    }
    if (failure === null) {
      this.#isFailing = false
      return
    }
    this.#lost.add(failure.rejectedSpans)
    this.#report(failure.why)
    // The collector's request to slow down also applies to the next batch.
    const pauseMs = Math.min(failure.retryAfterMs ?? 0, THROTTLE_MS_MAX)
    if (pauseMs > 0 && !this.#isClosed) await new Promise((resolve) => setTimeout(resolve, pauseMs).unref())
  }

  /** Sends one export request. Resolves to null if the collector accepted all spans. */
  async #attempt(
    body: string | Uint8Array<ArrayBuffer>,
    spanCount: number,
    deadlineMs: number,
  ): Promise<ExportFailure | null> {
    const { url, tls } = this.#options.settings
    const signal = AbortSignal.timeout(Math.max(1, Math.ceil(deadlineMs - performance.now())))
    try {
      const response = await fetch(url, { method: 'POST', headers: this.#headers, body, tls, signal })
      if (response.ok) return await readPartialSuccess(response, spanCount)
      await response.body?.cancel()
      const failure = { why: `status ${response.status}`, rejectedSpans: spanCount }
      if (!RETRYABLE_STATUSES.has(response.status)) return { ...failure, isRetryable: false }
      return {
        ...failure,
        isRetryable: true,
        retryAfterMs: parseRetryAfterMs(response.headers.get('retry-after') ?? ''),
      }
    } catch (error) {
      return {
        why: error instanceof Error ? error.message : String(error),
        rejectedSpans: spanCount,
        isRetryable: true,
      }
    }
  }

  #report(why: string): void {
    if (!this.#isFailing) this.#options.events.warn('traces-lost', { collector: this.#options.collector, why })
    this.#isFailing = true
  }

  #message(spans: readonly object[]): object {
    const { clusterId, nodeId, version } = this.#options
    const named = {
      'service.name': 'naru',
      'service.version': version,
      'service.instance.id': `${clusterId}/${nodeId}`,
      ...this.#options.settings.resource,
    }
    const attributes = Object.entries(named).map(([key, stringValue]) => ({ key, value: { stringValue } }))
    return { resourceSpans: [{ resource: { attributes }, scopeSpans: [{ scope: { name: 'naru', version }, spans }] }] }
  }
}

/**
 * Reads a successful response from the collector. If the collector rejected some spans, returns a failure with their
 * number. Otherwise returns null. Rejected spans must not be sent again.
 */
async function readPartialSuccess({ body }: Response, spanCount: number): Promise<ExportFailure | null> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  try {
    for await (const chunk of body ?? []) {
      chunks.push(chunk)
      if ((bytes += chunk.length) > RESPONSE_BYTES_MAX) return null
    }
    const { partialSuccess } = JSON.parse(Buffer.concat(chunks).toString()) as ExportResponse
    const rejectedSpans = Math.min(Math.floor(Number(partialSuccess?.rejectedSpans)), spanCount)
    const why = `the collector rejected ${rejectedSpans} spans: ${(partialSuccess?.errorMessage ?? '').slice(0, 200)}`
    return rejectedSpans > 0 ? { why, rejectedSpans, isRetryable: false } : null
  } catch {
    // The status already confirmed the export, and some collectors send an empty body.
    return null
  }
}

/** Parses a Retry-After value, which is a number of seconds or a date. Returns 0 for any other text. */
function parseRetryAfterMs(value: string): number {
  return /^\d+$/.test(value) ? Number(value) * 1_000 : Math.max(0, Date.parse(value) - Date.now()) || 0
}
