// Sends HTTP/1.1 requests to a given IP address over persistent connections, one request per connection at a time.
//
// Bun's `fetch` is unsuitable for push requests. It runs at most 256 requests per process and queues the others, so one
// slow endpoint would delay all queues, and also the broker's own requests to other brokers and to the archive.

import type { Buffer } from 'node:buffer'
import { connect as connectTcp, isIP, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { limits } from '../../core/foundation/base/index.ts'
import { type HttpResponseHead, HttpResponseParser, type HttpResponseParseStatus } from './response-parser.ts'

export interface HttpDestination {
  /** The IP address to connect to. */
  readonly address: string
  readonly port: number
  /** The host that the server's certificate must be valid for, or null to connect without TLS. */
  readonly tlsHost: string | null
}

export type HttpExchangeResult =
  | ({ readonly kind: 'response'; readonly body?: Uint8Array | undefined } & HttpResponseHead)
  /** `unreachable` means that the request was not sent. */
  | { readonly kind: 'no-response' | 'unreachable'; readonly reason: string }

export interface HttpTransport {
  /**
   * Sends an encoded request. Resolves within `timeoutMs` and never rejects. A new connection must be established within
   * `connectTimeoutMs`. With `isSentOnce`, the request gets a connection of its own, because a reused one can require a repeat.
   */
  exchange(
    destination: HttpDestination,
    request: Uint8Array,
    timeoutMs: number,
    connectTimeoutMs: number,
    isSentOnce?: boolean,
  ): Promise<HttpExchangeResult>
}

/**
 * An idle connection is closed after this time. It is shorter than the 5 s idle timeout of Node.js and Apache servers.
 */
const IDLE_TIMEOUT_MS = 4_000
const IDLE_CONNECTIONS_MAX = 1_024
/** After the response head, the body must end within this time. Otherwise the connection is closed. */
const BODY_TIMEOUT_MS = 250
/**
 * A request above this size may still be in the kernel's send buffer when its response arrives. Its connection is
 * therefore closed gracefully, because a reset would discard the rest of the request.
 */
const SMALL_REQUEST_BYTES_MAX = 8 << 10
/** How long a gracefully closed connection waits for the server to close its side. */
const LINGER_MS = 5_000
const CLOSED_WHILE_IDLE = 'closed-while-idle'

export class HttpConnectionPool implements HttpTransport {
  /** The idle connections of each destination. The most recently used one is last. */
  readonly #idle = new Map<string, HttpConnection[]>()
  #idleCount = 0
  #isSweepScheduled = false

  async exchange(
    destination: HttpDestination,
    request: Uint8Array,
    timeoutMs: number,
    connectTimeoutMs: number,
    isSentOnce = false,
  ): Promise<HttpExchangeResult> {
    const key = `${destination.address} ${destination.port} ${destination.tlsHost ?? ''}`
    const deadlineMs = performance.now() + timeoutMs
    // If the server closes an idle connection just as it is reused, the request is repeated on a new connection.
    for (let connection = isSentOnce ? null : this.#takeIdle(key); ; connection = null) {
      if (connection === null) {
        const opened = await openConnection(destination, Math.min(connectTimeoutMs, deadlineMs - performance.now()))
        if (typeof opened === 'string') return { kind: 'unreachable', reason: opened }
        connection = opened
      }
      const result = await connection.exchange(request, deadlineMs - performance.now())
      if (result === CLOSED_WHILE_IDLE) continue
      if (connection.isOpen && isSentOnce && request.length <= SMALL_REQUEST_BYTES_MAX) connection.close()
      else if (connection.isOpen) this.#putIdle(key, connection)
      return result
    }
  }

  #takeIdle(key: string): HttpConnection | null {
    const idle = this.#idle.get(key)
    for (let connection = idle?.pop(); connection !== undefined; connection = idle?.pop()) {
      this.#idleCount--
      if (connection.isOpen) return connection
    }
    return null
  }

  #putIdle(key: string, connection: HttpConnection): void {
    if (this.#idleCount >= IDLE_CONNECTIONS_MAX) return connection.close()
    connection.idleSinceMs = performance.now()
    const idle = this.#idle.get(key)
    if (idle === undefined) this.#idle.set(key, [connection])
    else idle.push(connection)
    this.#idleCount++
    this.#scheduleSweep()
  }

  #scheduleSweep(): void {
    if (this.#isSweepScheduled) return
    this.#isSweepScheduled = true
    setTimeout(() => this.#closeExpired(), IDLE_TIMEOUT_MS / 8).unref()
  }

  #closeExpired(): void {
    this.#isSweepScheduled = false
    const limitMs = performance.now() - IDLE_TIMEOUT_MS
    for (const [key, idle] of this.#idle) {
      for (; idle.length > 0 && idle[0].idleSinceMs <= limitMs; this.#idleCount--) idle.shift()!.close()
      if (idle.length === 0) this.#idle.delete(key)
    }
    if (this.#idle.size > 0) this.#scheduleSweep()
  }
}

/** Connects and, with TLS, verifies the server's certificate. Resolves to the reason if that fails. */
function openConnection(
  { address, port, tlsHost }: HttpDestination,
  timeoutMs: number,
): Promise<HttpConnection | string> {
  return new Promise((resolve) => {
    const socket =
      tlsHost === null
        ? connectTcp({ host: address, port })
        : connectTls({
            host: address,
            port,
            rejectUnauthorized: true,
            ...(isIP(tlsHost) === 0 && { servername: tlsHost }),
          })
    const fail = (why: string): void => {
      clearTimeout(timer)
      socket.destroy()
      resolve(`the connection failed (${why})`)
    }
    const timer = setTimeout(() => fail('timeout'), timeoutMs)
    socket.on('error', (error: NodeJS.ErrnoException) => fail(error.code ?? error.name))
    socket.once(tlsHost === null ? 'connect' : 'secureConnect', () => {
      clearTimeout(timer)
      resolve(new HttpConnection(socket))
    })
  })
}

interface PendingExchange {
  readonly parser: HttpResponseParser
  readonly resolve: (result: HttpExchangeResult | typeof CLOSED_WHILE_IDLE) => void
  readonly deadlineMs: number
  readonly requestBytes: number
  timer: ReturnType<typeof setTimeout>
  /** Whether the whole request has been passed to the kernel. */
  isSent: boolean
  progress: HttpResponseParseStatus
}

class HttpConnection {
  isOpen = true
  /** The time at which the connection last became idle, or 0 if it has not completed a request yet. */
  idleSinceMs = 0
  readonly #socket: Socket
  #pending: PendingExchange | null = null
  /** The number of further bytes to ignore while the connection closes gracefully. */
  #ignoredBytesLeft = 0

  constructor(socket: Socket) {
    this.#socket = socket
    socket.setNoDelay(true).unref()
    socket.on('data', (bytes: Buffer) => this.#receive(bytes))
    socket.on('end', () => this.#handleEnd())
    socket.on('close', () => this.#handleClose())
  }

  exchange(request: Uint8Array, timeoutMs: number): Promise<HttpExchangeResult | typeof CLOSED_WHILE_IDLE> {
    return new Promise((resolve) => {
      const deadlineMs = performance.now() + timeoutMs
      const pending: PendingExchange = {
        parser: new HttpResponseParser(),
        resolve,
        deadlineMs,
        requestBytes: request.length,
        timer: this.#startTimer(timeoutMs),
        isSent: false,
        progress: 'incomplete',
      }
      this.#pending = pending
      this.#socket.write(request, (error) => {
        if (error || this.#pending !== pending || this.#socket.destroyed) return
        pending.isSent = true
        if (pending.parser.head !== null) this.#advance(pending, true)
      })
    })
  }

  close(): void {
    this.isOpen = false
    this.#socket.destroy()
  }

  #startTimer(timeoutMs: number): ReturnType<typeof setTimeout> {
    return setTimeout(() => this.#abort('the endpoint did not respond before the timeout'), timeoutMs)
  }

  #receive(bytes: Buffer): void {
    const pending = this.#pending
    if (pending === null) {
      this.#ignoredBytesLeft -= bytes.length
      if (this.#ignoredBytesLeft < 0) this.close()
      return
    }
    const { parser } = pending
    const hadHead = parser.head !== null
    pending.progress = pending.progress === 'incomplete' ? parser.push(bytes) : 'unusable'
    this.#advance(pending, !hadHead && parser.head !== null)
  }

  /** Ends the exchange if the response has ended. `startsBodyTimeout` is true the first time that only the body is due. */
  #advance(pending: PendingExchange, startsBodyTimeout: boolean): void {
    if (isAcceptedEarly(pending)) return
    if (pending.progress === 'unusable')
      return this.#abort('the response is not valid HTTP/1.1, or its headers are too large')
    if (pending.progress === 'reusable') {
      if (!pending.isSent) this.close()
      this.#finish({ kind: 'response', ...pending.parser.head!, body: pending.parser.body })
    } else if (startsBodyTimeout) {
      clearTimeout(pending.timer)
      pending.timer = this.#startTimer(Math.min(BODY_TIMEOUT_MS, pending.deadlineMs - performance.now()))
    }
  }

  /** A server that has closed its sending side may still be reading the request. */
  #handleEnd(): void {
    if (this.#pending !== null && isAcceptedEarly(this.#pending)) this.#pending.progress = 'unusable'
    else this.#handleClose()
  }

  #handleClose(): void {
    if (this.idleSinceMs > 0 && this.#pending?.parser.receivedBytes === 0) this.#finish(CLOSED_WHILE_IDLE)
    this.#abort('the endpoint closed the connection without a response')
  }

  /**
   * Closes the connection. If the status line and headers have already arrived, the request completes with that status,
   * and `reason` is ignored. A 2xx status counts only if the whole request was sent.
   */
  #abort(reason: string): void {
    const pending = this.#pending
    const head = pending?.parser.head ?? null
    if (head !== null && pending!.isSent && pending!.requestBytes > SMALL_REQUEST_BYTES_MAX) this.#closeGracefully()
    else this.close()
    if (head === null) this.#finish({ kind: 'no-response', reason })
    else if (!isAcceptedEarly(pending!)) this.#finish({ kind: 'response', ...head, body: pending!.parser.body })
    else
      this.#finish({ kind: 'no-response', reason: `the endpoint sent HTTP ${head.status} but did not read the body` })
  }

  #closeGracefully(): void {
    this.isOpen = false
    this.#ignoredBytesLeft = limits.QUEUE_PUSH_RESPONSE_BYTES_MAX
    const timer = setTimeout(() => this.close(), LINGER_MS).unref()
    this.#socket.once('close', () => clearTimeout(timer)).end()
  }

  #finish(result: HttpExchangeResult | typeof CLOSED_WHILE_IDLE): void {
    const pending = this.#pending
    if (pending === null) return
    this.#pending = null
    clearTimeout(pending.timer)
    pending.resolve(result)
  }
}

/** Whether the server has responded with 2xx while a part of the request is still unsent. */
function isAcceptedEarly({ isSent, parser: { head } }: PendingExchange): boolean {
  return !isSent && head !== null && head.status >= 200 && head.status < 300
}
