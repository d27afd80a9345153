// Subscribes to one topic over a WebSocket. It falls back to an EventSource, which uses one of the browser's few
// connections per host. After a disconnect, broker restart or system sleep, it resumes from the cursor after the last
// delivered record, so the listener receives every record once and in order.
//
// Credit limits the data in flight from the broker. A connection that misses the broker's heartbeats is treated as
// dead. The browser's offline status is ignored, because the broker may run on the same host.

import { absolute, recordsPath, withQuery } from './address.ts'
import { lookWhoIAm } from './access.ts'
import { type Problem, send } from './ask.ts'
import { hasKey, socketProtocols } from './key.ts'
import { readAnswer, type ShownRecord } from './record.ts'

/** A jump in the read position, caused by retention or by the recreation of the topic. */
export interface Reset {
  readonly partition: number | null
  readonly from: number | null
  readonly to: number | null
  readonly reason: string
}

/** The connection state shown to the user. `waiting` reconnects automatically, and `ended` does not. */
export type LiveState =
  | { kind: 'connecting' }
  | { kind: 'live'; over: 'WebSocket' | 'EventSource' }
  | { kind: 'waiting'; problem: Problem | null }
  | { kind: 'ended'; problem: Problem }
  | { kind: 'paused' }

export interface Wanted {
  readonly topic: string
  /** The partition to read, or null for all partitions. */
  readonly partition: number | null
  /** The position at which the subscription starts. */
  readonly start: { from: string } | { cursor: string }
  readonly tags: readonly string[]
}

export interface LiveListener {
  onRecords(records: readonly ShownRecord[]): void
  onReset(reset: Reset): void
  onState(state: LiveState): void
}

/** A message from either transport. Its kind is in `op` for a WebSocket and in `type` for an EventSource. */
type Message = {
  op?: string
  type?: string
  problem?: Problem
  cursor?: string
} & Partial<Reset>

const SUB = 'page'
const CREDIT = { records: 1_000, bytes: 1024 * 1024 }
const BACKOFF_MS = 250
const BACKOFF_MS_MAX = 5_000
/** Number of consecutive WebSocket attempts before one EventSource attempt, in case a proxy blocks WebSockets. */
const ATTEMPTS_OVER_SOCKET = 2
/** A connection is treated as dead after this much silence. The broker sends a message every 15 seconds. */
const SILENCE_MS_MAX = 40_000
const PONG_MS_MAX = 3_000
/**
 * Close codes from this value upward are rejections and end the subscription. Lower codes indicate a restart, a slow
 * reader or a lost connection, and the subscription resumes.
 */
const REFUSED_FROM = 4400
const CREDENTIAL_ENDED = 4401

const encoder = new TextEncoder()

export class Live {
  readonly #wanted: Wanted
  readonly #listener: LiveListener
  #cursor: string | null = null
  #connection: WebSocket | EventSource | null = null
  #isStopped = true
  #failures = 0
  #retry = 0
  #watch = 0
  readonly #lookNow = (): void => this.#look()

  constructor(wanted: Wanted, listener: LiveListener) {
    this.#wanted = wanted
    this.#listener = listener
  }

  /** Connects and keeps reconnecting until `stop` is called. */
  start(): void {
    if (!this.#isStopped) return
    this.#isStopped = false
    addEventListener('online', this.#lookNow)
    document.addEventListener('visibilitychange', this.#lookNow)
    this.#connect()
  }

  /** Closes the connection. A later `start` resumes after the last delivered record. */
  stop(): void {
    this.#end({ kind: 'paused' })
  }

  #connect(): void {
    this.#listener.onState({ kind: 'connecting' })
    const overSocket = this.#failures % (ATTEMPTS_OVER_SOCKET + 1) < ATTEMPTS_OVER_SOCKET
    if (overSocket) this.#openSocket()
    else void this.#openStream()
    this.#listen(SILENCE_MS_MAX)
  }

  #openSocket(): void {
    const { topic, partition, start, tags } = this.#wanted
    const socket = new WebSocket(absolute('v1/ws').replace('http', 'ws'), socketProtocols())
    this.#connection = socket
    socket.onopen = () => {
      const place = this.#cursor === null ? start : { cursor: this.#cursor }
      const only = { ...(partition !== null && { partition }), ...(tags.length > 0 && { tags }) }
      socket.send(JSON.stringify({ op: 'subscribe', id: SUB, topics: [topic], ...place, ...only, credit: CREDIT }))
    }
    socket.onmessage = ({ data }: MessageEvent<string>) => {
      if (socket !== this.#connection) return
      const message = readAnswer<Message>(data)
      this.#take(message, 'WebSocket')
      if (message.op === 'records' && socket === this.#connection) {
        const records = message.records.length
        socket.send(JSON.stringify({ op: 'credit', sub: SUB, records, bytes: encoder.encode(data).length }))
      }
    }
    socket.onclose = ({ code, reason }) => {
      if (socket !== this.#connection) return
      if (code < REFUSED_FROM) return this.#lost(null)
      // The key is no longer valid. Reload the user, so that the page immediately prompts for a new key.
      if (code === CREDENTIAL_ENDED) void lookWhoIAm()
      this.#end({ kind: 'ended', problem: { title: reason, code: String(code) } })
    }
  }

  /** Opens an EventSource. It cannot send an API key, so a ticket is passed in the URL if a key is set. */
  async #openStream(): Promise<void> {
    const { topic, partition, start, tags } = this.#wanted
    const failures = this.#failures
    const ticket = hasKey() ? await ticketFor(topic) : undefined
    if (this.#isStopped || failures !== this.#failures) return
    const place = this.#cursor === null ? start : { cursor: this.#cursor }
    const asked = withQuery(recordsPath(topic, partition), { ...place, tags: tags.join(','), ticket })
    const stream = new EventSource(absolute(asked))
    this.#connection = stream
    for (const type of ['records', 'position', 'reset', 'problem', 'drain']) {
      stream.addEventListener(type, ({ data }: MessageEvent<string>) => {
        if (stream === this.#connection) this.#take(readAnswer<Message>(data), 'EventSource')
      })
    }
    stream.onerror = () => {
      if (stream !== this.#connection) return
      // An EventSource reconnects automatically from its last event ID, unless the broker rejected it.
      if (stream.readyState === EventSource.CLOSED) this.#lost(null)
      else this.#listener.onState({ kind: 'waiting', problem: null })
    }
  }

  #take(message: Message & { records: ShownRecord[] }, over: 'WebSocket' | 'EventSource'): void {
    this.#listen(SILENCE_MS_MAX)
    switch (message.op ?? message.type ?? '') {
      case 'subscribed':
      case 'position':
        this.#failures = 0
        this.#listener.onState({ kind: 'live', over })
        break
      case 'records':
        this.#listener.onRecords(message.records)
        break
      case 'reset':
        this.#listener.onReset(message as Reset)
        break
      case 'error':
        return message.problem!.retryable === true
          ? this.#lost(message.problem!)
          : this.#end({ kind: 'ended', problem: message.problem! })
      case 'problem':
        this.#listener.onState({ kind: 'waiting', problem: message.problem! })
        // The ticket is no longer valid, so reconnect with a new one.
        if (message.problem!.code.startsWith('token-')) {
          this.#disconnect()
          void this.#openStream()
        }
        return
    }
    // Advance the cursor only after the listener has received the records, so that a reconnect never skips any.
    if (message.cursor !== undefined) this.#cursor = message.cursor
  }

  /** Schedules a reconnect with exponential backoff. Jitter keeps many pages from reconnecting at the same time. */
  #lost(problem: Problem | null): void {
    this.#disconnect()
    this.#failures++
    this.#listener.onState({ kind: 'waiting', problem })
    const backoffMs = Math.min(BACKOFF_MS * 2 ** (this.#failures - 1), BACKOFF_MS_MAX)
    this.#retry = window.setTimeout(() => this.#connect(), backoffMs * (0.5 + Math.random() / 2))
  }

  /** Stops the subscription until `start` is called again. */
  #end(state: LiveState): void {
    if (this.#isStopped) return
    this.#isStopped = true
    removeEventListener('online', this.#lookNow)
    document.removeEventListener('visibilitychange', this.#lookNow)
    clearTimeout(this.#retry)
    this.#disconnect()
    this.#listener.onState(state)
  }

  #disconnect(): void {
    clearTimeout(this.#watch)
    this.#connection?.close()
    this.#connection = null
  }

  /** Restarts the timer that treats the connection as lost if no message arrives within `withinMs`. */
  #listen(withinMs: number): void {
    clearTimeout(this.#watch)
    this.#watch = window.setTimeout(() => this.#lost(null), withinMs)
  }

  /**
   * Runs when the page's visibility changes or the host comes online. Reconnects without waiting for the backoff, or
   * pings an open WebSocket with a short timeout.
   */
  #look(): void {
    const connection = this.#connection
    if (connection === null) {
      clearTimeout(this.#retry)
      return this.#connect()
    }
    if (!(connection instanceof WebSocket) || connection.readyState !== WebSocket.OPEN) return
    connection.send(JSON.stringify({ op: 'ping', id: 'look' }))
    this.#listen(PONG_MS_MAX)
  }
}

/**
 * Requests a read ticket for the topic. Returns undefined on failure, in which case the broker's rejection of the
 * stream reports the error.
 */
function ticketFor(topic: string): Promise<string | undefined> {
  return send<{ ticket: string }>('POST', 'v1/tickets', { topics: [topic] }).then(
    ({ ticket }) => ticket,
    () => undefined,
  )
}
