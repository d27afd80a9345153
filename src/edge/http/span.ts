/** A request that is traced, from when it comes to when its answer begins. */
export class Span {
  readonly traceId: string
  readonly spanId = randomHex(8)
  /** Null: the trace begins here. */
  readonly parentSpanId: string | null
  readonly traceState: string | undefined
  /** The broker that answers instead of this one. */
  passedOnTo: string | null = null

  constructor(traceId = randomHex(16), parentSpanId: string | null = null, traceState?: string) {
    this.traceId = traceId
    this.parentSpanId = parentSpanId
    this.traceState = traceState
  }
}

function randomHex(bytes: number): string {
  return Buffer.from(crypto.getRandomValues(new Uint8Array(bytes))).toString('hex')
}
