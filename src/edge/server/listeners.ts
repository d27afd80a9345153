// Manages the listening port for the lifetime of the process. Bun cannot replace a listener's certificate, so a renewal
// opens a second listener on the same port, which receives all new connections. The old listener sends `Connection:
// close` and stops after a grace period. Its WebSockets and streaming responses continue until they end.

/** Options shared by all listeners on the port. */
interface Settings {
  readonly hostname: string
  readonly port: number
  readonly http2: boolean
  readonly idleTimeout: number
  readonly maxRequestBodySize: number
  readonly websocket: Bun.WebSocketHandler<unknown>
  error(error: Error): Response
}

type Answer = Response | Promise<Response>

export interface ListenerWorld {
  readonly settings: Settings
  /** Returns the TLS options and is called for each new listener. Null if TLS is disabled. */
  readonly tls: (() => Bun.TLSOptions) | null
  fetch(request: Request, connection: Bun.Server<unknown>): Answer
  /** Directs all new connections to the newest of the `listeners` listeners on `port`. */
  preferNewest(port: number, listeners: number): void
}

/**
 * Grace period before a replaced listener stops. Active clients send another request within this time, and reconnect
 * after its response.
 */
const MOVE_MS = 5_000
const ANSWERED_LOOK_MS = 5

export class Listeners {
  readonly #world: ListenerWorld
  #newest: Bun.Server<unknown>
  /** Replaced listeners that are still draining, oldest first. */
  readonly #ending = new Set<Bun.Server<unknown>>()

  /** Opens the port. Throws if it cannot be bound. */
  constructor(world: ListenerWorld) {
    const { settings, tls } = world
    this.#world = world
    // Check first that the port is free. With `reusePort`, a second broker run by the same user could otherwise bind it
    // too.
    if (tls !== null && settings.port !== 0) {
      Bun.listen({ hostname: settings.hostname, port: settings.port, socket: { data() {} } }).stop(true)
    }
    this.#newest = this.#open(settings.port)
  }

  get port(): number {
    return this.#newest.port!
  }

  get url(): string {
    return this.#newest.url.href.replace(/\/$/, '')
  }

  /** Serves new connections with the current certificate. Throws if a new listener cannot be opened. */
  renew(): void {
    const before = this.#newest
    this.#newest = this.#open(this.port)
    this.#ending.add(before)
    this.#world.preferNewest(this.port, this.#ending.size + 1)
    const timer = setTimeout(() => void before.stop(false).then(() => this.#ending.delete(before)), MOVE_MS)
    timer.unref()
  }

  /**
   * Stops accepting connections, waits for in-flight requests and then calls `afterDrain`. Closes any remaining
   * connections after `drainMs`.
   */
  async stop(drainMs: number, whenAnswered: () => Promise<void>): Promise<void> {
    const all = [this.#newest, ...this.#ending]
    const cut = setTimeout(() => all.forEach((one) => void one.stop(true)), drainMs)
    const stopped = Promise.all(all.map((one) => one.stop(false)))
    // Peer connections stay open until the in-flight requests, which may still need them, have completed.
    const deadlineMs = performance.now() + drainMs
    while (all.some(({ pendingRequests }) => pendingRequests > 0) && performance.now() < deadlineMs) {
      await Bun.sleep(ANSWERED_LOOK_MS)
    }
    await whenAnswered()
    await stopped
    clearTimeout(cut)
  }

  #open(port: number): Bun.Server<unknown> {
    const { settings, tls } = this.#world
    const server: Bun.Server<unknown> = Bun.serve({
      ...settings,
      port,
      ...(tls !== null && { tls: tls(), reusePort: true }),
      fetch: (request, connection) => {
        const answer = this.#world.fetch(request, connection)
        return this.#ending.size > 0 && this.#ending.has(server) ? lastOf(answer) : answer
      },
    })
    return server
  }
}

/** Adds `Connection: close` to the response, so that the client reconnects to the new listener. */
async function lastOf(answer: Answer): Promise<Response> {
  const response = await answer
  response.headers.set('connection', 'close')
  return response
}
