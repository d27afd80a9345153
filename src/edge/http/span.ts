/** The trace span of a request, from its arrival to the start of its response. */
export class RequestSpan {
  readonly traceId: string
  readonly spanId = randomHex(8)
  /** The id of the parent span, or null if this is the root span. */
  readonly parentSpanId: string | null
  readonly traceState: string | undefined
  /** The broker to which the request was forwarded, or null if it was handled locally. */
  forwardedTo: string | null = null

  constructor(traceId = randomHex(16), parentSpanId: string | null = null, traceState?: string) {
    this.traceId = traceId
    this.parentSpanId = parentSpanId
    this.traceState = traceState
  }
}

function randomHex(bytes: number): string {
  return Buffer.from(crypto.getRandomValues(new Uint8Array(bytes))).toString('hex')
}
