// An HTTP proxy between a client and its broker that injects faults into selected requests. It can reject a request,
// delay it, drop its response or add a leader hint.

import { refusalToProblem } from '../../src/edge/wire/index.ts'

export type ProxyFault =
  | { kind: 'refuse'; response: Response }
  /** The broker executes the request, but the proxy drops the response. */
  | { kind: 'lose-answer' }
  | { kind: 'delay'; ms: number }
  /** The proxy forwards the request to the broker when `until` resolves. */
  | { kind: 'hold-request'; until: Promise<unknown> }
  /** The broker executes the request, and the proxy forwards the response when `until` resolves. */
  | { kind: 'hold-answer'; until: Promise<unknown> }
  /** The broker executes the request, and the proxy adds a `naru-leader` header to the response. */
  | { kind: 'name-leader'; url: string }

export class FaultyProxy {
  /** Selects the fault for a request. Returns null to forward the request unchanged. */
  fault: (request: Request, nth: number) => ProxyFault | null = () => null
  /** Changes the query of each request. */
  rewrite: (search: string) => string = (search) => search
  seen = 0
  /** The paths of the requests that succeeded at the broker. */
  readonly done = new Set<string>()
  readonly #server: Bun.Server<undefined>
  readonly #brokerUrl: () => string

  constructor(brokerUrl: () => string) {
    this.#brokerUrl = brokerUrl
    this.#server = Bun.serve({ port: 0, idleTimeout: 0, fetch: (request) => this.#pass(request) })
  }

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`
  }

  async end(): Promise<void> {
    await this.#server.stop(true)
  }

  async #pass(request: Request): Promise<Response> {
    const fault = this.fault(request, this.seen++)
    if (fault?.kind === 'refuse') return fault.response
    if (fault?.kind === 'delay') await Bun.sleep(fault.ms)
    if (fault?.kind === 'hold-request') await fault.until
    const { pathname, search } = new URL(request.url)
    const body = request.body === null ? null : await request.arrayBuffer()
    const { method, headers } = request
    // The broker may be killed while a request is in flight. Return a 502, so that the error does not fail the running
    // test.
    const answer = await fetch(this.#brokerUrl() + pathname + this.rewrite(search), { method, headers, body }).catch(
      badGatewayResponse,
    )
    if (answer.ok) this.done.add(pathname)
    if (fault?.kind === 'hold-answer') await fault.until
    if (fault?.kind === 'name-leader') answer.headers.set('naru-leader', fault.url)
    if (fault?.kind !== 'lose-answer') return answer
    await answer.arrayBuffer()
    return badGatewayResponse()
  }
}

/** Builds the 502 response that a proxy returns if its upstream is unreachable. */
export function badGatewayResponse(): Response {
  return new Response('no answer from upstream', { status: 502 })
}

/** Builds the error response that a broker returns while it is shutting down. */
export function shuttingDownResponse(): Response {
  return refusalToProblem({ kind: 'closing' }).response()
}

export function notLeaderResponse(address: string): Response {
  return refusalToProblem({ kind: 'not-leader', topic: 't', leader: { nodeId: 2, address } }).response()
}

export function diskLowResponse(): Response {
  return refusalToProblem({ kind: 'disk-low', freeBytes: 1_000, freeBytesMin: 10_000 }).response()
}

export function isBatchesRequest(request: Request): boolean {
  return request.url.includes('/batches')
}
