// Serves push delivery over WebSockets and event streams, which share one set of feeds. The HTTP server routes the
// relevant requests here.

import { BrokenInvariant, limits } from '../../core/base/index.ts'
import type { Broker } from '../../core/broker/index.ts'
import type { Clock, Events, Meter } from '../../core/ports/index.ts'
import type { Audit, Caller, Gate } from '../auth/index.ts'
import { cursorOf, EVERY_ANSWER, Problem, problemOf, RecordsWriter, servedByOf } from '../wire/index.ts'
import { EventStream } from './event-stream.ts'
import { Feeds } from './feed/feeds.ts'
import { openPush, type PushRequest, subscriptionOn } from './opening.ts'
import { Drafts } from './feed/unit-reader.ts'
import { Members } from './member/members.ts'
import { Pulse } from './pulse.ts'
import { Flushes } from './flushes.ts'
import { SlowReaders } from './slow-readers.ts'
import { socketSettings } from './socket/socket-settings.ts'
import { PushSocket } from './socket/socket.ts'
import { subprotocolOf } from './socket/upgrade.ts'
import type { PushContext } from './context.ts'

export interface PushOptions {
  readonly broker: Broker
  readonly gate: Gate
  /** The audit log in which denied requests are recorded. */
  readonly audit?: Audit | null
  readonly clock: Clock
  readonly meter: Meter
  readonly nodeId: number
  /** Maximum number of WebSockets and event streams combined. */
  readonly connectionsMax: number
  readonly slowMs: number
  readonly heartbeatMs: number
  /** A socket is closed if it receives nothing, not even a pong, for this many seconds. Bun requires at least 8. */
  readonly idleS: number
  readonly events: Events
}

export interface SocketData {
  readonly caller: Caller
  socket: PushSocket | null
}

/** The part of Bun's server that upgrades a request to a WebSocket. */
export interface Upgrading {
  upgrade(request: Request, options: { data: SocketData; headers?: Record<string, string> }): boolean
}

/**
 * Error statuses that are returned as HTTP errors, which stop an EventSource permanently. All other errors are sent as
 * an event in a 200 stream, so that the client reconnects.
 */
const STREAM_STATUSES: ReadonlySet<number> = new Set([400, 401, 403, 404, 422])
const EVENT_STREAM_HEADERS = {
  'content-type': 'text/event-stream',
  ...EVERY_ANSWER,
  // Disables response buffering in proxies such as nginx.
  'x-accel-buffering': 'no',
}
/** Bytes reserved in a frame for everything except the records: the names and the longest possible cursor. */
const FRAME_MARGIN_BYTES = limits.CURSOR_BYTES_MAX + 1024

export class Push {
  readonly #options: PushOptions
  readonly #context: PushContext
  readonly #sockets = new Set<PushSocket>()
  readonly #streams = new Set<EventStream>()
  /** The Bun handler for all client WebSockets. */
  readonly websocket: Bun.WebSocketHandler<SocketData>
  #isDraining = false
  #onEmpty: (() => void) | null = null

  constructor(options: PushOptions) {
    const { broker, gate, audit = null, clock, meter, nodeId, slowMs, heartbeatMs } = options
    this.#options = options
    const turn = (): Promise<void> => new Promise((resolve) => clock.nextTurn(resolve))
    const slow = new SlowReaders(limits.PUSH_BUFFERED_BYTES_MAX)
    this.#context = {
      broker,
      gate,
      audit,
      nodeId,
      drafts: new Drafts(new RecordsWriter(broker.codec), limits.SOCKET_FRAME_BYTES_MAX - FRAME_MARGIN_BYTES),
      feeds: new Feeds(turn),
      pulse: new Pulse(clock, heartbeatMs, slow),
      slow,
      flushes: new Flushes(),
      heartbeatMs,
      slowMs,
      monotonicMs: () => clock.monotonic(),
      turn,
      sleep: (ms) => new Promise((resolve) => void clock.wakeAt(clock.monotonic() + ms, resolve)),
      members: new Members(),
      onFailure: (error) => failed(options.events, error),
    }
    this.websocket = this.#handler(options.idleS)
    meter.gauge('naru_push_sockets', () => this.#sockets.size)
    meter.gauge('naru_push_streams', () => this.#streams.size)
    meter.gauge('naru_push_slow_readers', () => slow.count)
    meter.gauge('naru_push_slow_bytes', () => slow.bytes)
    meter.gauge('naru_budget_used_bytes', () => slow.bytes, { pool: 'push' })
    meter.gauge('naru_budget_limit_bytes', () => limits.PUSH_BUFFERED_BYTES_MAX, { pool: 'push' })
    meter.gauge('naru_push_members', () => this.#context.members.count)
    meter.gauge('naru_push_subscriptions', () => this.#subscriptionCount())
  }

  /**
   * Upgrades a request to a client WebSocket. Returns null on success, after which Bun ignores any response, or else
   * the error.
   */
  upgrade(request: Request, caller: Caller, offeredProtocols: string | undefined, server: Upgrading): Problem | null {
    const protocol = subprotocolOf(offeredProtocols)
    if (protocol instanceof Problem) return protocol
    const refusal = this.#refusal()
    if (refusal !== null) return refusal
    const headers = protocol === '' ? {} : { headers: { 'sec-websocket-protocol': protocol } }
    if (server.upgrade(request, { data: { caller, socket: null }, ...headers })) return null
    return new Problem('malformed', 'This endpoint requires a WebSocket upgrade request')
  }

  /**
   * Opens an event stream. Returns its response, or an error to send as an ordinary HTTP response. `onEnd` is called
   * when the stream ends or fails to open.
   */
  async stream(asked: PushRequest, caller: Caller, onEnd: () => void): Promise<Response | Problem> {
    const refusal = this.#refusal()
    const opened = refusal ?? (await openPush(this.#options.broker, asked))
    if (opened instanceof Problem) {
      onEnd()
      return opened !== refusal && STREAM_STATUSES.has(opened.status) ? opened : streamOf(this.#endedStream(opened))
    }
    const stream: EventStream = new EventStream(this.#context, caller.allowance, () => {
      unwatch()
      this.#ended(stream)
      onEnd()
    })
    const unwatch = this.#options.gate.watch(caller, () => {
      const denied = caller.topicsRefusal('read', asked.topics)
      if (denied !== null) stream.endWith(denied)
    })
    this.#streams.add(stream)
    this.#context.pulse.start()
    const subscription = subscriptionOn(this.#context, stream, { name: '', credit: null }, asked, opened)
    const servedBy = servedByOf(opened.session)
    stream.start(subscription, cursorOf(opened.session), opened.resets)
    return streamOf(stream, servedBy === null ? {} : { 'naru-served-by': servedBy.join(', ') })
  }

  /**
   * Notifies every connection that the broker is stopping. Resolves when all have ended, or after `afterMs`, when the
   * remaining sockets are closed.
   */
  async drain(afterMs: number): Promise<void> {
    this.#isDraining = true
    for (const stream of this.#streams) stream.drain(afterMs)
    for (const socket of this.#sockets) socket.drain(afterMs)
    if (this.#isEmpty) return
    const { clock } = this.#options
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(clock.monotonic() + afterMs, () => {
        for (const socket of this.#sockets) socket.restart()
        resolve()
      })
      this.#onEmpty = () => {
        cancel()
        resolve()
      }
    })
  }

  /** Creates the Bun handler for client WebSockets. */
  #handler(idleS: number): Bun.WebSocketHandler<SocketData> {
    return {
      ...socketSettings(idleS),
      open: (raw) => {
        const { caller } = raw.data
        const socket = new PushSocket(this.#context, caller, raw)
        raw.data.socket = socket
        this.#sockets.add(socket)
        this.#context.pulse.start()
      },
      message: (raw, message) => raw.data.socket!.message(typeof message === 'string' ? message : null),
      drain: (raw) => raw.data.socket!.drained(),
      close: (raw) => {
        this.#closed(raw.data.socket!)
      },
    }
  }

  /** Number of open event streams. They count against the memory budget for in-flight responses. */
  get streamCount(): number {
    return this.#streams.size
  }

  get #isEmpty(): boolean {
    return this.#sockets.size === 0 && this.#streams.size === 0
  }

  /** Returns an error if the broker is draining or at its connection limit, or null if it can accept a connection. */
  #refusal(): Problem | null {
    if (this.#isDraining) return problemOf({ kind: 'closing' })
    const { connectionsMax } = this.#options
    if (this.#sockets.size + this.#streams.size < connectionsMax) return null
    return new Problem(
      'busy',
      `The broker has reached its limit of ${connectionsMax} WebSockets and event streams. Retry later or on ` +
        'another broker.',
      { connectionsMax },
    )
  }

  /** Creates a stream that sends only an error event and then ends. */
  #endedStream(problem: Problem): EventStream {
    const stream = new EventStream(this.#context, null, () => {})
    stream.endWith(problem)
    return stream
  }

  #closed(socket: PushSocket): void {
    socket.closed()
    this.#sockets.delete(socket)
    this.#restIfEmpty()
  }

  #ended(stream: EventStream): void {
    this.#streams.delete(stream)
    this.#restIfEmpty()
  }

  /** If no connection is left, stops the heartbeat timer and completes a pending drain. */
  #restIfEmpty(): void {
    if (!this.#isEmpty) return
    this.#context.pulse.stop()
    this.#onEmpty?.()
  }

  #subscriptionCount(): number {
    let count = 0
    for (const socket of this.#sockets) count += socket.subscriptionCount
    return count
  }
}

function streamOf(stream: EventStream, told: Readonly<Record<string, string>> = {}): Response {
  return new Response(stream.readable, { headers: { ...EVENT_STREAM_HEADERS, ...told } })
}

function failed(events: Events, error: unknown): void {
  events.error('push-failed', { error: error instanceof Error ? (error.stack ?? error.message) : String(error) })
  // Rethrow outside the connection's error handling, so that a broken invariant stops the process.
  if (error instanceof BrokenInvariant) queueMicrotask(() => raise(error))
}

function raise(error: BrokenInvariant): never {
  throw error
}
