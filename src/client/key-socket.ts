// Reads keys, and waits for them, over one WebSocket on which concurrent calls share frames. It is only a shortcut: a read
// that it cannot finish resolves to undefined, and the caller repeats it over HTTP, which retries it or explains the error.
//
// A WebSocket cannot be unreferenced, so it is open only while reads are frequent.

import { limits } from '../core/foundation/base/index.ts'
import { type AbortableSocket, openAbortableSocket } from './abortable-socket.ts'
import type { BrokerSelector } from './brokers.ts'
import { isRequestScopedHost } from './host.ts'
import { yieldToEventLoop } from './producer/yield-to-event-loop.ts'
import type { StopSignal } from './stop.ts'
import { decodeBody } from './stored-value.ts'

/** The socket opens after this many reads over HTTP within `TICK_MS`, and closes after a whole tick without a call. */
const OPENING_READS_MIN = 8
const TICK_MS = 100
/** How long the broker may take to accept the socket, to read a key or to answer a ping. */
export const SOCKET_TIMEOUT_MS = 1_000
/** HTTP is used for this long after a failure, such as a proxy that refuses the upgrade or a broker without `get`. */
const FAILURE_PAUSE_MS = 10_000
/** Reads use HTTP for this long after a large value, so that few such values are read twice. */
const LARGE_VALUE_PAUSE_MS = 1_000
/** Longer keys use HTTP, which keeps each frame small. */
const KEY_CHARS_MAX = 512

/** The newest record of a key, null if it has none, or undefined if it must be read over HTTP. */
type Outcome = { value: unknown; etag: string; partition: number; offset: number } | null | undefined

interface Entry {
  readonly index: number
  readonly etag?: string
  readonly partition: number
  readonly offset: number
  readonly json?: string
  readonly base64?: string
  readonly contentType?: string
  readonly problem?: { readonly code: string }
}

/** The keys of one `get` operation. */
interface Batch {
  readonly waitMs: number
  readonly deadlineMs: number
  readonly keys: string[]
  readonly resolvers: ((outcome: Outcome) => void)[]
  answered: number
}

export class KeySocket {
  readonly #brokers: BrokerSelector
  readonly #topic: string
  readonly #sent = new Map<string, Batch>()
  readonly #unsent: Batch[] = []
  #connection: AbortableSocket | null = null
  /** Set from the start of a connection until it closes. */
  #timer: ReturnType<typeof setInterval> | undefined
  #isOpen = false
  #nextId = 0
  /** The keys without a response, and how many of them are waits that their callers have given up. */
  #keyCount = 0
  #abandonedCount = 0
  #wasUsed = false
  #heardAtMs = 0
  #tickedAtMs = 0
  #recent = { sinceMs: 0, reads: 0 }
  #opensAfterMs = 0
  #readsAfterMs = 0

  constructor(brokers: BrokerSelector, topic: string) {
    this.#brokers = brokers
    this.#topic = topic
  }

  /** Counts a read that has succeeded over HTTP, and opens the socket for later ones if they are frequent. */
  noteHttpRead(): void {
    const nowMs = Date.now()
    if (this.#timer !== undefined || nowMs < Math.max(this.#opensAfterMs, this.#readsAfterMs)) return
    if (nowMs - this.#recent.sinceMs > TICK_MS) this.#recent = { sinceMs: nowMs, reads: 0 }
    if (++this.#recent.reads >= OPENING_READS_MIN && typeof WebSocket === 'function' && !isRequestScopedHost())
      this.#open()
  }

  /** Returns null if the socket cannot take the read now. */
  read(key: string): Promise<Outcome> | null {
    return this.#enqueue(key, 0)
  }

  /** Like `read`, but waits until the key exists. It resolves to undefined as soon as `stopping` aborts. */
  wait(key: string, waitMs: number, stopping: StopSignal): Promise<Outcome> | null {
    const waiting = stopping.aborted ? null : this.#enqueue(key, Math.ceil(waitMs))
    if (waiting === null) return null
    return new Promise((resolve) => {
      const abandon = (): void => {
        this.#abandonedCount++
        void waiting.then(() => this.#abandonedCount--)
        resolve(undefined)
      }
      stopping.addEventListener('abort', abandon)
      void waiting.then((outcome) => {
        stopping.removeEventListener('abort', abandon)
        resolve(outcome)
      })
    })
  }

  close(): void {
    const connection = this.#connection
    clearInterval(this.#timer)
    this.#timer = undefined
    this.#connection = null
    this.#isOpen = false
    this.#keyCount = 0
    for (const { resolvers } of [...this.#sent.values(), ...this.#unsent.splice(0)])
      for (const resolve of resolvers) resolve(undefined)
    this.#sent.clear()
    connection?.abort()
  }

  #open(): void {
    this.#heardAtMs = this.#tickedAtMs = Date.now()
    const timer = (this.#timer = setInterval(() => this.#tick(), TICK_MS))
    const connect = (credentials: string[]): void => {
      if (this.#timer !== timer) return
      const connection = openAbortableSocket(`${this.#brokers.socketUrl}/v1/ws`, ['naru.v1.json', ...credentials])
      const { socket } = (this.#connection = connection)
      socket.addEventListener('message', ({ data }) => this.#connection === connection && this.#receive(data as string))
      for (const event of ['error', 'close'])
        socket.addEventListener(event, () => this.#connection === connection && this.#fail())
    }
    this.#brokers
      .credentialProtocols({ headers: {}, query: {} }, new AbortController().signal)
      .then(connect)
      .catch(() => this.#timer === timer && this.#fail())
  }

  #fail(): void {
    this.#opensAfterMs = Date.now() + FAILURE_PAUSE_MS
    this.close()
  }

  #tick(): void {
    const nowMs = Date.now()
    const silentMs = nowMs - this.#heardAtMs
    this.#tickedAtMs = nowMs
    if (!this.#isOpen) return silentMs > SOCKET_TIMEOUT_MS ? this.#fail() : undefined
    if (!this.#wasUsed && this.#keyCount === this.#abandonedCount) return this.close()
    this.#wasUsed = false
    if (silentMs > 2 * SOCKET_TIMEOUT_MS) return this.#fail()
    for (const { deadlineMs } of this.#sent.values()) if (deadlineMs < nowMs) return this.#fail()
    if (silentMs > SOCKET_TIMEOUT_MS) this.#send({ op: 'ping', id: 'ping' })
  }

  #enqueue(key: string, waitMs: number): Promise<Outcome> | null {
    if (!this.#isOpen || this.#keyCount >= limits.SOCKET_KEYS_IN_FLIGHT_MAX) return null
    const nowMs = Date.now()
    // After such a gap, the process may have been frozen, and the connection may be dead.
    const isStale = nowMs - this.#tickedAtMs > SOCKET_TIMEOUT_MS
    if (isStale || nowMs < this.#readsAfterMs || key === '' || key.length > KEY_CHARS_MAX) return null
    let batch = this.#unsent.at(-1)
    if (batch?.waitMs !== waitMs || batch.keys.length === limits.SOCKET_GET_KEYS_MAX) {
      batch = { waitMs, deadlineMs: nowMs + waitMs + SOCKET_TIMEOUT_MS, keys: [], resolvers: [], answered: 0 }
      if (this.#unsent.push(batch) === 1) void this.#flushSoon()
    }
    this.#wasUsed = true
    this.#keyCount++
    batch.keys.push(key)
    return new Promise((resolve) => batch.resolvers.push(resolve))
  }

  async #flushSoon(): Promise<void> {
    // The callers of other responses may be about to read again. Without this, they would keep their separate frames.
    await (this.#sent.size > 0 ? yieldToEventLoop() : undefined)
    for (let batch; (batch = this.#unsent.shift()) !== undefined;) {
      const id = String(this.#nextId++)
      this.#sent.set(id, batch)
      this.#send({ op: 'get', id, topic: this.#topic, keys: batch.keys, waitMs: batch.waitMs || undefined })
    }
  }

  #send(op: object): void {
    try {
      this.#connection!.socket.send(JSON.stringify(op))
    } catch {
      this.#fail()
    }
  }

  #receive(text: string): void {
    this.#heardAtMs = Date.now()
    try {
      const { op, id, entries } = JSON.parse(text) as { op: string; id: string; entries: Entry[] }
      if (op === 'welcome') this.#isOpen = this.#wasUsed = true
      else if (op === 'values') this.#resolve(id, entries)
      else if (op === 'error' || op === 'drain') this.#fail()
    } catch {
      this.#fail()
    }
  }

  #resolve(id: string, entries: readonly Entry[]): void {
    const batch = this.#sent.get(id)!
    let hasFailed = false
    for (const entry of entries) {
      if (entry.problem?.code === 'record-too-large') this.#readsAfterMs = Date.now() + LARGE_VALUE_PAUSE_MS
      // Closing also frees the quota that the other waits hold.
      else hasFailed ||= entry.problem !== undefined
      batch.resolvers[entry.index](toOutcome(entry))
    }
    this.#keyCount -= entries.length
    batch.answered += entries.length
    if (batch.answered === batch.keys.length) this.#sent.delete(id)
    if (hasFailed) this.#fail()
  }
}

function toOutcome({ problem, etag, partition, offset, json, base64, contentType }: Entry): Outcome {
  if (problem !== undefined) return undefined
  if (etag === undefined) return null
  if (json !== undefined) return { value: JSON.parse(json), etag, partition, offset }
  const bytes = Uint8Array.from(atob(base64!), (char) => char.charCodeAt(0))
  return { value: decodeBody(bytes, contentType!), etag, partition, offset }
}
