// Limits the number of client connections, so that file descriptors remain for log files and for connections to other
// brokers.
//
// Bun accepts every connection, and its event loop spins if it runs out of descriptors, so the limit is below the
// descriptor limit. A connection over the limit is accepted, receives 503 `busy` for its first request, and is closed.
// Connections admitted earlier are not affected. A connection that sends no request cannot receive an error, so while
// the limit is exceeded it is shut down after two consecutive checks. (Bun waits twelve seconds for the first request
// headers and does not expose the connection before they arrive.)
//
// Bun does not report when a connection opens or closes. Open connections are therefore counted from the open
// descriptors, and admitted connections are identified by their remote address and port. Entries for closed connections
// are pruned when the table grows large.

import { readdirSync, statSync } from 'node:fs'
import { type AcceptedSockets, acceptedSockets, type OpenFiles } from '../host/index.ts'
import { Problem } from '../wire/index.ts'

interface Sender {
  requestIP(request: Request): { readonly address: string; readonly port: number } | null
}

/** Descriptors reserved for connections to other brokers and for other uses besides log files. */
const RESERVED = 64
const CONNECTIONS_MIN = 8
/**
 * Extra connections allowed over the limit if their first request is for a monitoring path, so that operators can
 * diagnose the overload.
 */
const MONITORING_MAX = 16
const MONITORING = new Set(['/healthz', '/readyz', '/metrics', '/v1/health'])
const KNOWN_MIN = 1_024
/**
 * Interval between checks for silent connections. While the limit is exceeded, a client has at least this long to send
 * its first request.
 */
const LOOK_MS = 250
/** Number of descriptors inspected per event-loop tick. */
const SLICE = 1_024
const DESCRIPTORS_ASKED_MAX = 1 << 20

export class Connections {
  readonly connectionsMax: number
  readonly #files: Pick<OpenFiles, 'descriptorCount'>
  readonly #descriptors: number
  /** Number of descriptors that are neither log files nor connections. */
  #besides = 0
  /** Remote addresses of admitted connections, keyed by remote port. */
  readonly #known = new Map<number, string[]>()
  #knownCount = 0
  /** Ports that sent a request during the current pruning pass. Null if no pass is running. */
  #usedSince: Set<number> | null = null
  #port = 0
  /** Silent connections are closed only while the number of open connections exceeds this value. */
  #silentMax: number
  /** Access to the accepted sockets. Undefined until first use, and null if the platform does not support it. */
  #sockets: AcceptedSockets | null | undefined
  #end: () => void = () => {}

  /** `descriptors` is the file descriptor limit of the process. */
  constructor(descriptors: number, files: Pick<OpenFiles, 'limit' | 'descriptorCount'>) {
    this.connectionsMax = Math.max(descriptors - files.limit - RESERVED, CONNECTIONS_MIN)
    this.#silentMax = this.connectionsMax
    this.#descriptors = Math.min(descriptors, DESCRIPTORS_ASKED_MAX)
    this.#files = files
  }

  /** Starts the periodic checks. Call it right after `port` is opened, before any connection is accepted. */
  begin(port: number): void {
    this.#port = port
    this.#besides = openDescriptors() - this.#files.descriptorCount
    let isLooking = false
    let silent: ReadonlySet<number> = new Set()
    const look = async (): Promise<void> => {
      if (isLooking || (silent.size === 0 && this.count <= this.#silentMax)) return
      isLooking = true
      silent = await this.#closeSilent(silent)
      isLooking = false
    }
    const timer = setInterval(() => void look(), LOOK_MS)
    timer.unref()
    this.#end = () => clearInterval(timer)
  }

  /** Starts closing silent connections regardless of the limit, so that they do not delay a shutdown. */
  drain(): void {
    this.#silentMax = -Infinity
  }

  end(): void {
    this.#end()
  }

  /** Number of open sockets, including connections to other brokers. */
  get count(): number {
    return Math.max(0, openDescriptors() - this.#files.descriptorCount - this.#besides)
  }

  /**
   * Returns null if the request's connection was admitted earlier or can be admitted now. Otherwise returns a `busy`
   * error.
   */
  refusalOf(request: Request, sender: Sender): Problem | null {
    const from = sender.requestIP(request)
    if (from === null || this.#isKnown(from.address, from.port)) return null
    const { connectionsMax, count } = this
    if (count > connectionsMax + MONITORING_MAX || (count > connectionsMax && !isMonitoring(request))) {
      const detail =
        `The broker has reached its limit of ${connectionsMax} connections, which is derived from its file ` +
        'descriptor limit. The request was not processed. Retry later.'
      return new Problem('busy', detail, { connectionsMax }, 'none', { connection: 'close' })
    }
    this.#letIn(from.address, from.port)
    return null
  }

  /** Admits a connection from another broker, regardless of the limit. */
  letInPeer(request: Request, sender: Sender): void {
    const from = sender.requestIP(request)
    if (from !== null && !this.#isKnown(from.address, from.port)) this.#letIn(from.address, from.port)
  }

  #isKnown(address: string, port: number): boolean {
    this.#usedSince?.add(port)
    return this.#known.get(port)?.includes(address) === true
  }

  #letIn(address: string, port: number): void {
    const addresses = this.#known.get(port)
    if (addresses === undefined) this.#known.set(port, [address])
    else addresses.push(address)
    this.#knownCount++
    const isMany = this.#knownCount >= Math.max(2 * this.connectionsMax, KNOWN_MIN)
    if (isMany && this.#usedSince === null) void this.#forget()
  }

  /**
   * Shuts down each connection that was silent at the previous check and is still silent. Returns the ports of newly
   * silent connections. Connections are identified by remote port only, so if two clients use the same port, a silent
   * connection may survive, but an admitted one is never closed.
   */
  async #closeSilent(silentBefore: ReadonlySet<number>): Promise<ReadonlySet<number>> {
    const silent = new Set<number>()
    if (this.count <= this.#silentMax) return silent
    await this.#eachSocket((port, descriptor, sockets) => {
      if (this.#known.has(port)) return
      if (silentBefore.has(port)) sockets.shutDown(descriptor)
      else silent.add(port)
    })
    return silent
  }

  /**
   * Removes the entries of ports that have no open connection. If the platform cannot list sockets, removes the older
   * half.
   */
  async #forget(): Promise<void> {
    const used = new Set<number>()
    this.#usedSince = used
    const isOpen = new Set<number>()
    const ports = [...this.#known.keys()]
    const areSeen = await this.#eachSocket((port) => isOpen.add(port))
    for (const port of areSeen ? ports : ports.slice(0, ports.length / 2)) {
      if (isOpen.has(port) || used.has(port)) continue
      this.#knownCount -= this.#known.get(port)?.length ?? 0
      this.#known.delete(port)
    }
    this.#usedSince = null
  }

  /**
   * Visits each accepted connection, yielding to the event loop between slices of descriptors. Returns false if the
   * platform cannot list sockets.
   */
  async #eachSocket(visit: (port: number, descriptor: number, sockets: AcceptedSockets) => void): Promise<boolean> {
    if (this.#sockets === undefined) this.#sockets = acceptedSockets(this.#port)
    const sockets = this.#sockets
    if (sockets === null) return false
    for (let descriptor = 0; descriptor < this.#descriptors; descriptor++) {
      if (descriptor % SLICE === SLICE - 1) await new Promise((resolve) => setImmediate(resolve))
      const port = sockets.peerPortOf(descriptor)
      if (port !== 0) visit(port, descriptor, sockets)
    }
    return true
  }
}

/**
 * Returns true if the request is for a monitoring path. The URL may be unparsable, because it includes the client's
 * Host header.
 */
function isMonitoring({ url }: Request): boolean {
  return MONITORING.has(URL.parse(url)?.pathname ?? '')
}

/**
 * Counts the open file descriptors. Linux 6.2 and later report the count as the size of /proc/self/fd; other systems
 * need a directory listing. Returns 0 on Windows.
 */
function openDescriptors(): number {
  try {
    return statSync('/proc/self/fd').size || readdirSync('/proc/self/fd').length
  } catch {
    return process.platform === 'win32' ? 0 : readdirSync('/dev/fd').length
  }
}
