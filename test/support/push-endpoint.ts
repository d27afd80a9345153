// A loopback endpoint for queues that push. It verifies each request with the `standardwebhooks` library.

import { Webhook } from 'standardwebhooks'

export interface PushedRequest {
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: Buffer
}

export class PushEndpoint implements Disposable {
  /** All requests in order of arrival. */
  readonly requests: PushedRequest[] = []
  respond: (request: PushedRequest) => Response | Promise<Response> = () => new Response(null, { status: 204 })
  readonly #server: Bun.Server<undefined>

  constructor(tls?: Bun.TLSOptions) {
    this.#server = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      idleTimeout: 0,
      ...(tls && { tls }),
      fetch: async (request) => {
        const { pathname, search } = new URL(request.url)
        const body = Buffer.from(await request.arrayBuffer())
        const pushed = { path: pathname + search, headers: request.headers.toJSON(), body }
        this.requests.push(pushed)
        return this.respond(pushed)
      },
    })
  }

  get url(): string {
    return this.#server.url.origin
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }
}

export function hasValidSignature({ body, headers }: PushedRequest, secret: string): boolean {
  try {
    new Webhook(secret).verify(body, headers, { jsonParse: false })
    return true
  } catch {
    return false
  }
}
