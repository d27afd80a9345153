// The port, as long as the process runs. Bun keeps the certificate that a listener was opened with, so for another one a second listener
// opens on the same port and gets all new connections. The first asks its clients to come back by a new connection, and ends when they
// had the time for it; its sockets and long answers go on until they end by themselves.

/** What every listener of the port is opened with. */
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
  /** Null: without TLS. Asked for each listener that is opened. */
  readonly tls: (() => Bun.TLSOptions) | null
  fetch(request: Request, connection: Bun.Server<unknown>): Answer
  /** Of so many listeners on a port the last one is to get all connections. */
  preferNewest(port: number, listeners: number): void
}

/** Clients that are busy have asked once more by then. */
const MOVE_MS = 5_000
const ANSWERED_LOOK_MS = 5

export class Listeners {
  readonly #world: ListenerWorld
  #newest: Bun.Server<unknown>
  /** In the order in which they were opened. */
  readonly #ending = new Set<Bun.Server<unknown>>()

  /** Throws where the port cannot be had. */
  constructor(world: ListenerWorld) {
    const { settings, tls } = world
    this.#world = world
    // A port that can be opened twice is also open to a second broker of the same user.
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

  /** Connections from now on are served with the certificate as it is now. Throws where the port cannot be opened again. */
  renew(): void {
    const before = this.#newest
    this.#newest = this.#open(this.port)
    this.#ending.add(before)
    this.#world.preferNewest(this.port, this.#ending.size + 1)
    const timer = setTimeout(() => void before.stop(false).then(() => this.#ending.delete(before)), MOVE_MS)
    timer.unref()
  }

  /** Takes nothing new, finishes what is under way, does `whenAnswered`, and cuts what is left after `drainMs`. */
  async stop(drainMs: number, whenAnswered: () => Promise<void>): Promise<void> {
    const all = [this.#newest, ...this.#ending]
    const cut = setTimeout(() => all.forEach((one) => void one.stop(true)), drainMs)
    const stopped = Promise.all(all.map((one) => one.stop(false)))
    // Sockets of other brokers stay for as long as there is something to tell them.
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

/** The client comes back by another connection. */
async function lastOf(answer: Answer): Promise<Response> {
  const response = await answer
  response.headers.set('connection', 'close')
  return response
}
