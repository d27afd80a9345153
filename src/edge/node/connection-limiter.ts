// Limits the number of client connections, so that file descriptors remain for log files and for connections to other
// brokers.
//
// Bun accepts every connection, even if that takes the last descriptor of the process, so the limit is below the
// descriptor limit. A connection over the limit is accepted, receives 503 `busy` for its first request, and is closed.
// Connections admitted earlier are not affected. A connection that sends no request cannot receive an error, so while
// the limit is exceeded it is shut down after two consecutive checks. (Bun waits twelve seconds for the first request
// headers and does not expose the connection before they arrive.)
//
// Subscribers stay connected, so they would take every connection that becomes free. The last connections below the
// limit are therefore reserved for requests that do not wait for records, such as those of producers.
//
// Bun does not report when a connection opens or closes. Open connections are therefore counted from the open
// descriptors, and admitted connections are identified by their remote address and port. Entries for closed connections
// are pruned when the table grows large.

import { readdirSync, statSync } from 'node:fs'
import { type AcceptedSocketInspector, inspectAcceptedSockets, type FileDescriptorCache } from '../host/index.ts'
import { Problem } from '../wire/index.ts'

interface RemoteAddressSource {
  requestIP(request: Request): { readonly address: string; readonly port: number } | null
}

/** Descriptors reserved for connections to other brokers and for other uses besides log files. */
const RESERVED_DESCRIPTORS = 64
const CONNECTIONS_MIN = 8
/** The share of the connections that subscribers cannot take, and its upper bound. */
const RESERVED_CONNECTIONS_SHARE = 1 / 16
const RESERVED_CONNECTIONS_MAX = 256
/**
 * Number of connections allowed beyond the limit if their first request is for a monitoring path. They let operators
 * diagnose the overload.
 */
const MONITORING_CONNECTIONS_MAX = 16
const MONITORING_PATHS = new Set(['/healthz', '/readyz', '/metrics', '/v1/health'])
const PRUNE_THRESHOLD_MIN = 1_024
/**
 * Interval between checks for connections that have sent no request. While the connection limit is exceeded, a client
 * has at least this long to send its first request.
 */
const SILENCE_CHECK_INTERVAL_MS = 250
/** Number of descriptors inspected per event-loop tick. */
const DESCRIPTORS_PER_TICK = 1_024
const DESCRIPTORS_SCANNED_MAX = 1 << 20

export class ConnectionLimiter {
  readonly connectionsMax: number
  /** The number of open connections above which new subscribers are rejected. */
  readonly #unreservedMax: number
  /** Remote ports of the connections that were admitted above that number. */
  readonly #reservedPorts = new Set<number>()
  readonly #files: Pick<FileDescriptorCache, 'descriptorCount'>
  readonly #descriptors: number
  /** Number of descriptors that are neither log files nor connections. */
  #otherDescriptors = 0
  /** Remote addresses of admitted connections, keyed by remote port. */
  readonly #admitted = new Map<number, string[]>()
  #admittedCount = 0
  /** Ports that sent a request during the current pruning pass. Null if no pass is running. */
  #usedDuringPrune: Set<number> | null = null
  #port = 0
  /** Connections that have sent no request are closed only while the number of open connections exceeds this value. */
  #silentMax: number
  /** Access to the accepted sockets. Undefined until first use, and null if the platform does not support it. */
  #sockets: AcceptedSocketInspector | null | undefined
  #stopTimer: () => void = () => {}

  /** `descriptors` is the file descriptor limit of the process. */
  constructor(descriptors: number, files: Pick<FileDescriptorCache, 'limit' | 'descriptorCount'>) {
    this.connectionsMax = Math.max(descriptors - files.limit - RESERVED_DESCRIPTORS, CONNECTIONS_MIN)
    const reserved = Math.min(Math.floor(this.connectionsMax * RESERVED_CONNECTIONS_SHARE), RESERVED_CONNECTIONS_MAX)
    this.#unreservedMax = this.connectionsMax - reserved
    this.#silentMax = this.connectionsMax
    this.#descriptors = Math.min(descriptors, DESCRIPTORS_SCANNED_MAX)
    this.#files = files
  }

  /** Starts the periodic checks. Call it right after `port` is opened, before any connection is accepted. */
  start(port: number): void {
    this.#port = port
    this.#otherDescriptors = openDescriptors() - this.#files.descriptorCount
    let isChecking = false
    let silent: ReadonlySet<number> = new Set()
    const check = async (): Promise<void> => {
      if (isChecking || (silent.size === 0 && this.count <= this.#silentMax)) return
      isChecking = true
      silent = await this.#closeSilent(silent)
      isChecking = false
    }
    const timer = setInterval(() => void check(), SILENCE_CHECK_INTERVAL_MS)
    timer.unref()
    this.#stopTimer = () => clearInterval(timer)
  }

  /**
   * Starts closing connections that have sent no request, even below the limit, so that they do not delay a shutdown.
   */
  drain(): void {
    this.#silentMax = -Infinity
  }

  stop(): void {
    this.#stopTimer()
  }

  /** Number of open sockets, including connections to other brokers. */
  get count(): number {
    return Math.max(0, openDescriptors() - this.#files.descriptorCount - this.#otherDescriptors)
  }

  /** Whether a connection that has just been accepted may stay open for a long time. */
  get hasRoomForSubscriber(): boolean {
    return this.count <= this.#unreservedMax
  }

  /**
   * Returns null if the request's connection was admitted earlier or can be admitted now. Otherwise returns a `busy`
   * error.
   */
  admitOrReject(request: Request, sender: RemoteAddressSource): Problem | null {
    const from = sender.requestIP(request)
    if (from === null) return null
    const isAdmitted = this.#isAdmitted(from.address, from.port)
    if (isAdmitted && !(this.#reservedPorts.has(from.port) && isSubscribing(request))) return null
    const { connectionsMax, count } = this
    if (count > this.#unreservedMax && isSubscribing(request)) {
      const detail =
        `The broker accepts no more subscribers, because ${count} of its ${connectionsMax} connections are open. ` +
        'Retry later or on another broker, or raise its file descriptor limit.'
      return new Problem('busy', detail, { connectionsMax }, 'none', { connection: 'close' })
    }
    if (count > connectionsMax + MONITORING_CONNECTIONS_MAX || (count > connectionsMax && !isMonitoring(request))) {
      const detail =
        `The broker has reached its limit of ${connectionsMax} connections, which is derived from its file ` +
        'descriptor limit. The request was not processed. Retry later.'
      return new Problem('busy', detail, { connectionsMax }, 'none', { connection: 'close' })
    }
    if (count > this.#unreservedMax) this.#reservedPorts.add(from.port)
    else this.#reservedPorts.delete(from.port)
    if (!isAdmitted) this.#admit(from.address, from.port)
    return null
  }

  /** Admits a connection from another broker, regardless of the limit. */
  admitPeer(request: Request, sender: RemoteAddressSource): void {
    const from = sender.requestIP(request)
    if (from !== null && !this.#isAdmitted(from.address, from.port)) this.#admit(from.address, from.port)
  }

  #isAdmitted(address: string, port: number): boolean {
    this.#usedDuringPrune?.add(port)
    return this.#admitted.get(port)?.includes(address) === true
  }

  #admit(address: string, port: number): void {
    const addresses = this.#admitted.get(port)
    if (addresses === undefined) this.#admitted.set(port, [address])
    else addresses.push(address)
    this.#admittedCount++
    const isMany = this.#admittedCount >= Math.max(2 * this.connectionsMax, PRUNE_THRESHOLD_MIN)
    if (isMany && this.#usedDuringPrune === null) void this.#pruneAdmitted()
  }

  /**
   * Shuts down each connection that had sent no request at both this check and the previous one. Returns the remote
   * ports of the connections that this check found without a request for the first time. Connections are identified by
   * remote port only. If two clients use the same port, a connection without a request may therefore stay open, but an
   * admitted connection is never closed.
   */
  async #closeSilent(silentBefore: ReadonlySet<number>): Promise<ReadonlySet<number>> {
    const silent = new Set<number>()
    if (this.count <= this.#silentMax) return silent
    await this.#eachSocket((port, descriptor, sockets) => {
      if (this.#admitted.has(port)) return
      if (silentBefore.has(port)) sockets.shutDown(descriptor)
      else silent.add(port)
    })
    return silent
  }

  /**
   * Removes the entries of ports that have no open connection. If the platform cannot list sockets, removes the older
   * half.
   */
  async #pruneAdmitted(): Promise<void> {
    const used = new Set<number>()
    this.#usedDuringPrune = used
    const isOpen = new Set<number>()
    const ports = [...this.#admitted.keys()]
    const areSeen = await this.#eachSocket((port) => isOpen.add(port))
    for (const port of areSeen ? ports : ports.slice(0, ports.length / 2)) {
      if (isOpen.has(port) || used.has(port)) continue
      this.#admittedCount -= this.#admitted.get(port)?.length ?? 0
      this.#admitted.delete(port)
    }
    this.#usedDuringPrune = null
  }

  /**
   * Visits each accepted connection, yielding to the event loop between slices of descriptors. Returns false if the
   * platform cannot list sockets.
   */
  async #eachSocket(
    visit: (port: number, descriptor: number, sockets: AcceptedSocketInspector) => void,
  ): Promise<boolean> {
    if (this.#sockets === undefined) this.#sockets = inspectAcceptedSockets(this.#port)
    const sockets = this.#sockets
    if (sockets === null) return false
    for (let descriptor = 0; descriptor < this.#descriptors; descriptor++) {
      if (descriptor % DESCRIPTORS_PER_TICK === DESCRIPTORS_PER_TICK - 1)
        await new Promise((resolve) => setImmediate(resolve))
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
  return MONITORING_PATHS.has(URL.parse(url)?.pathname ?? '')
}

/** Returns true for a WebSocket, an event stream, and a read that follows a topic or waits for a change. */
function isSubscribing({ method, url, headers }: Request): boolean {
  const parsed = method === 'GET' ? URL.parse(url) : null
  if (parsed === null) return false
  const { pathname, searchParams } = parsed
  if (pathname === '/v1/ws' || pathname.endsWith('/records/stream')) return true
  return searchParams.has('wait') || searchParams.has('follow') || headers.get('accept') === 'text/event-stream'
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
