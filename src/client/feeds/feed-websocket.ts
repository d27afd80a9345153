// Receives records over a WebSocket. Credit limits how much the broker may send and is renewed as records are consumed,
// so a slow consumer buffers no more than its prefetch limit. If the broker misses its heartbeat interval, the client
// sends a ping and closes the socket if that also times out.

import { isProblem } from '../brokers.ts'
import type { Reset } from '../consumer/inbox.ts'
import { NaruError } from '../naru-error.ts'
import type { Watch } from '../watch.ts'
import { deliver, type FeedContext, FrameTooSmall, placeOf, type ReceivedRecords } from './feed.ts'
import { refuseReplaced } from './feed-member.ts'
import { type MemberMessage, SocketMember } from './socket-member.ts'

const SUB = 'records'
const PROTOCOL = 'naru.v1.json'
/** Timeout for connecting and receiving the welcome message, and for a ping response. */
const ANSWER_MS = 10_000
/** How long a closing consumer may take to finish the current record, commit it and leave the group. */
const LEAVE_MS = 30_000
/** Close codes that are not retried: malformed frame, unauthenticated, forbidden and fenced. */
const FINAL_CODES: ReadonlySet<number> = new Set([4400, 4401, 4403, 4409])

type Message =
  | { op: 'welcome'; heartbeatMs: number }
  | { op: 'subscribed'; cursor?: string; generation?: number }
  | MemberMessage
  | ({ op: 'records' } & ReceivedRecords)
  | { op: 'position'; cursor: string }
  | ({ op: 'reset' } & Reset)
  | { op: 'error'; id?: string; problem: unknown }
  | { op: 'pong' | 'ok'; id: string }
  | { op: 'drain' }

export function hasWebSocket(): boolean {
  return typeof WebSocket === 'function'
}

export async function followSocket(context: FeedContext, signal: AbortSignal): Promise<void> {
  await refuseReplaced(context, signal)
  return new Promise((resolve, reject) => {
    const following = new Following(context, (error) => {
      signal.removeEventListener('abort', stop)
      if (error === null) resolve()
      else reject(error)
    })
    const stop = (): void => void following.stop()
    signal.addEventListener('abort', stop)
    if (signal.aborted) stop()
  })
}

/** One WebSocket connection of a consumer, from connect to close. */
class Following {
  readonly #context: FeedContext
  readonly #onEnd: (error: Error | null) => void
  readonly #socket: WebSocket
  /** The group protocol handler. Null if the consumer is not in a group. */
  readonly #member: SocketMember | null
  /** Detects a hung broker before the idle timeout does. Null if there is no other broker to fail over to. */
  readonly #watch: Watch | null
  #silence: ReturnType<typeof setTimeout>
  #leaving: ReturnType<typeof setTimeout> | undefined
  #heartbeatMs = 0
  #isAsked = false
  #owedRecords = 0
  #owedBytes = 0
  #hasEnded = false

  constructor(context: FeedContext, onEnd: (error: Error | null) => void) {
    this.#context = context
    this.#onEnd = onEnd
    this.#watch = context.brokers.watch(() => this.end(new Error('the broker stopped responding to health checks')))
    this.#silence = setTimeout(
      () => this.end(new Error('timed out waiting for the WebSocket welcome message')),
      ANSWER_MS,
    )
    const url = `${context.brokers.url.replace(/^http/, 'ws')}/v1/ws`
    this.#socket = new WebSocket(url, [PROTOCOL, ...context.brokers.keyProtocols])
    this.#socket.addEventListener('message', ({ data }) => this.#heard(String(data)))
    this.#socket.addEventListener('error', () => this.end(new Error('the WebSocket connection failed')))
    this.#socket.addEventListener('close', ({ code, reason }) => this.end(closeError(code, reason)))
    context.inbox.onTaken = (records, bytes) => this.#renew(records, bytes)
    const { membership } = context
    this.#member = membership === null ? null : new SocketMember(membership, SUB, (message) => this.#say(message))
  }

  /** Called when the consumer is closed. A group member commits its processed offsets and leaves. */
  async stop(): Promise<void> {
    if (this.#member === null || this.#socket.readyState !== WebSocket.OPEN) return this.end(null)
    this.#leaving = setTimeout(() => this.end(null), LEAVE_MS)
    await this.#context.taken
    await this.#member.leave()
    this.end(null)
  }

  /** Closes the socket and ends the feed. Messages that arrive later are ignored. */
  end(error: Error | null): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#watch?.end()
    clearTimeout(this.#silence)
    clearTimeout(this.#leaving)
    this.#context.inbox.onTaken = null
    this.#member?.end()
    this.#socket.close()
    this.#onEnd(error)
  }

  /** Handles a message. Every message resets the idle timeout. */
  #heard(text: string): void {
    if (this.#hasEnded) return
    this.#watch?.heard()
    this.#isAsked = false
    this.#listen()
    // An exception thrown by an event handler would end the process.
    try {
      this.#take(this.#context.read(text) as Message, text)
    } catch (error) {
      this.end(error instanceof Error ? error : new Error(String(error)))
    }
  }

  #take(message: Message, text: string): void {
    switch (message.op) {
      case 'welcome':
        this.#heartbeatMs = message.heartbeatMs
        this.#listen()
        return this.#subscribe()
      case 'subscribed':
        this.#member?.subscribed(message.generation!)
        return this.#context.opened(message.cursor ?? null)
      case 'assigned':
      case 'revoked':
        return this.#member?.heard(message)
      case 'records':
        return deliver(this.#context, message, utf8Bytes(text))
      case 'position':
        this.#member?.passed(message.cursor, this.#context.inbox)
        return this.#context.passed(message.cursor)
      case 'reset':
        return this.#context.inbox.push({ kind: 'reset', reset: resetOf(message) })
      case 'error':
        return this.end(this.#failureOf(message.id, message.problem))
      case 'drain':
        return this.end(new Error('the broker is shutting down'))
      case 'ok':
        this.#member?.answered(message.id)
        return
      case 'pong':
    }
  }

  /**
   * Converts an error message to an exception. A rejected member operation may belong to an earlier generation, so it
   * is retryable: the member rejoins and receives its assignment.
   */
  #failureOf(id: string | undefined, problem: unknown): Error {
    const failure = failureOf(problem)
    return this.#member === null || id === undefined || id === SUB ? failure : new Error(`${id}: ${failure.message}`)
  }

  /** Subscribes from the end of the prefetch buffer, or joins the group. */
  #subscribe(): void {
    const { topics, partition, tags, isolation, inbox } = this.#context
    const filter = { ...(partition === null ? null : { partition }), ...(tags === null ? null : { tags }) }
    const place = this.#member === null ? placeOf(this.#context) : { ...this.#member.join(), from: this.#context.from }
    this.#say({ op: 'subscribe', id: SUB, topics, ...place, ...filter, ...isolation, credit: inbox.room })
  }

  /** Renews credit in batches, to avoid sending one credit message per small frame. */
  #renew(records: number, bytes: number): void {
    this.#owedRecords += records
    this.#owedBytes += bytes
    const { bounds, isEmpty } = this.#context.inbox
    if (!isEmpty && this.#owedRecords < bounds.records / 4 && this.#owedBytes < bounds.bytes / 4) return
    this.#say({ op: 'credit', sub: SUB, records: this.#owedRecords, bytes: this.#owedBytes })
    this.#owedRecords = 0
    this.#owedBytes = 0
  }

  #say(message: object): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(message))
  }

  /** Restarts the idle timer. */
  #listen(): void {
    if (this.#heartbeatMs === 0) return
    clearTimeout(this.#silence)
    this.#silence = setTimeout(() => this.#ask(), this.#isAsked ? ANSWER_MS : this.#heartbeatMs * 1.5)
  }

  /** Handles an idle timeout. Sends a ping the first time, and closes the socket if the ping gets no response. */
  #ask(): void {
    if (this.#isAsked) return this.end(new Error('the WebSocket timed out: no messages received from the broker'))
    this.#isAsked = true
    this.#say({ op: 'ping', id: 'alive' })
    this.#listen()
  }
}

function resetOf({ topic, partition, from, to, reason, cursor }: Reset): Reset {
  return { topic, partition, from, to, reason, cursor }
}

function failureOf(problem: unknown): Error {
  if (!isProblem(problem)) return new Error('the broker sent an error message without details')
  return problem.code === 'record-too-large' ? new FrameTooSmall(problem.detail) : NaruError.of(problem)
}

/** Converts a close code to an error. Codes in `FATAL_CLOSE_CODES` produce a non-retryable error. */
function closeError(code: number, reason: string): Error {
  const said = `The WebSocket was closed with code ${code} ${reason}`
  if (!FINAL_CODES.has(code)) return new Error(said)
  const problemCode = code === 4400 ? 'malformed' : code === 4409 ? 'fenced' : 'forbidden-origin'
  return new NaruError(problemCode, said, { outcome: 'none', retryable: false })
}

const encoder = new TextEncoder()

/** Returns the UTF-8 size of a frame, which counts against the byte credit. */
function utf8Bytes(text: string): number {
  const { Buffer } = globalThis as { Buffer?: { byteLength(text: string): number } }
  return Buffer === undefined ? encoder.encode(text).length : Buffer.byteLength(text)
}
