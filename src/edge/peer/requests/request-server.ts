// Serves client requests that other brokers forward over the peer link, by passing them to the local HTTP handler.

import { limits } from '../../../core/foundation/base/index.ts'
import type { Peer } from '../../../core/foundation/ports/index.ts'
import { IncomingBodyChunks, OutgoingBodyChunks } from './body-chunks.ts'
import type {
  ChunkWindow,
  ForwardingHeader,
  ForwardingHeaderOfKind,
  ForwardingMessageSender,
} from './request-message.ts'

/** A response is aborted if its next chunk is not requested for this long. */
const UNREAD_TIMEOUT_MS = 120_000
/** A shutdown does not wait for a response whose next chunk has not been requested for this long. */
const STALLED_AFTER_MS = 1_000
const EMPTY_BODY = new Uint8Array(0)

/** Handles a forwarded request. If `isOverLimit` is true, too many are in flight and it must reject this one. */
export type ForwardedRequestHandler = (request: Request, isOverLimit: boolean) => Response | Promise<Response>

interface InFlightRequest {
  readonly from: number
  /** The request body, which arrives in chunks. */
  readonly pieces: IncomingBodyChunks
  /** Aborts the signal of the request, which ends a long poll. The response is still sent. */
  readonly endWait: AbortController
  readonly abort: AbortController
  /** The time since which the response has waited for its reader, or infinity if it is not waiting. */
  unreadSinceMs: number
  /** The limits up to which the next chunk may join pieces of the response. */
  window: ChunkWindow
  /** Called when the forwarding broker requests the next chunk of the response. */
  next(): void
}

/** The joined chunks whose credit another broker has not returned. Invariant: they fit in `FORWARDED_CREDIT_BYTES_MAX`. */
interface LinkCredit {
  usedBytes: number
}

export class ForwardedRequestServer {
  readonly #channel: ForwardingMessageSender
  /** In-flight requests, keyed by the forwarding broker's node id and its request id. */
  readonly #inFlight = new Map<string, InFlightRequest>()
  readonly #credits = new Map<number, LinkCredit>()
  /** The local HTTP handler. Null while this broker is starting. */
  handler: ForwardedRequestHandler | null = null

  constructor(sender: ForwardingMessageSender) {
    this.#channel = sender
  }

  get count(): number {
    return this.#inFlight.size
  }

  /** The number of requests in flight, apart from those whose readers have stalled. */
  get activeCount(): number {
    const stalledBeforeMs = performance.now() - STALLED_AFTER_MS
    return [...this.#inFlight.values()].filter(({ unreadSinceMs }) => unreadSinceMs > stalledBeforeMs).length
  }

  onMessage({ nodeId }: Peer, head: ForwardingHeader, bytes: Uint8Array): void {
    const key = `${nodeId} ${head.id}`
    switch (head.kind) {
      case 'ask':
        return void this.#handleRequest(nodeId, key, head, bytes)
      case 'body':
        return this.#inFlight.get(key)?.pieces.put(bytes, head.more)
      case 'next': {
        const inFlight = this.#inFlight.get(key)
        if (inFlight === undefined) return
        inFlight.window = head.window
        return inFlight.next()
      }
      case 'credit': {
        const credit = this.#creditOf(nodeId)
        // A message that has waited for room can outlast the link whose credit it returns.
        credit.usedBytes = Math.max(0, credit.usedBytes - head.bytes)
        return
      }
      case 'end-wait':
        return this.#inFlight.get(key)?.endWait.abort()
      case 'gone':
        return this.#abortRequest(key)
      default:
    }
  }

  onDown(nodeId: number): void {
    this.#credits.delete(nodeId)
    for (const [key, { from }] of [...this.#inFlight]) if (from === nodeId) this.#abortRequest(key)
  }

  async #handleRequest(
    from: number,
    key: string,
    requestHeader: ForwardingHeaderOfKind<'ask'>,
    first: Uint8Array,
  ): Promise<void> {
    const { id, method, target, headers, more } = requestHeader
    const { handler } = this
    if (handler === null || this.#inFlight.has(key)) {
      return this.#channel.sendHeader(from, { kind: 'broke', id })
    }
    const pieces = new IncomingBodyChunks(
      () => this.#channel.sendHeader(from, { kind: 'took', id }),
      () => {},
    )
    const inFlight: InFlightRequest = {
      from,
      pieces,
      endWait: new AbortController(),
      abort: new AbortController(),
      unreadSinceMs: Infinity,
      window: requestHeader.window,
      next: () => {},
    }
    this.#inFlight.set(key, inFlight)
    const body = more ? pieces.readable : first.length === 0 ? null : (first as Uint8Array<ArrayBuffer>)
    const { signal } = inFlight.endWait
    try {
      const init = { method, headers, signal, ...(body !== null && { body, duplex: 'half' }) }
      await this.#sendResponse(
        from,
        id,
        inFlight,
        await handler(
          new Request(`http://broker${target}`, init as RequestInit),
          this.#inFlight.size > limits.FORWARDED_REQUESTS_MAX,
        ),
      )
    } catch {
      this.#abortRequest(key)
      this.#channel.sendHeader(from, { kind: 'broke', id })
    } finally {
      this.#inFlight.delete(key)
    }
  }

  async #sendResponse(
    to: number,
    id: number,
    inFlight: InFlightRequest,
    { status, headers, body }: Response,
  ): Promise<void> {
    const { signal } = inFlight.abort
    const source = new OutgoingBodyChunks(body ?? EMPTY_BODY)
    if (signal.aborted) return source.cancel()
    signal.addEventListener('abort', () => {
      source.cancel()
      inFlight.next()
    })
    const readAhead = (): Promise<Uint8Array | null> => {
      const read = source.next()
      // A failure is handled when the forwarding broker requests this chunk.
      read.catch(() => {})
      return read
    }
    let following = readAhead()
    const credit = this.#creditOf(to)
    /** Joins the pieces that are ready in this tick, as far as they fit in the window and in the link's credit. */
    const takeChunk = async (): Promise<{ pieces: Uint8Array[]; more: boolean; usesCredit?: true }> => {
      const nextTick = new Promise<undefined>((resolve) => setImmediate(() => resolve(undefined)))
      const pieces: Uint8Array[] = []
      const { window } = inFlight
      let creditBytes = 0
      try {
        for (let totalBytes = 0; ; following = readAhead()) {
          const piece = await Promise.race([following, nextTick])
          totalBytes += piece?.length ?? 0
          const roomBytes = window ? Math.min(window.bytes, creditBytes + window.creditBytes - credit.usedBytes) : 0
          if (!piece || (pieces.length > 0 && totalBytes > roomBytes)) {
            return { pieces, more: piece !== null, ...(creditBytes > 0 && { usesCredit: true }) }
          }
          if (pieces.push(piece) === 1) continue
          credit.usedBytes += totalBytes - creditBytes
          creditBytes = totalBytes
        }
      } catch (error) {
        credit.usedBytes -= creditBytes
        throw error
      }
    }
    // Most responses have a single chunk and fit in one message. The headers of a stream do not wait for its data.
    const head = { kind: 'answer', id, status, headers: [...headers] as [string, string][] } as const
    /** Resolves to whether more chunks follow. The chunk is not retained during the wait for its reader. */
    const sendChunk = async (header: typeof head | { kind: 'piece'; id: number }): Promise<boolean> => {
      const { pieces, ...fields } = await takeChunk()
      await this.#channel.send(to, { ...header, ...fields }, ...pieces)
      return fields.more
    }
    for (let more = await sendChunk(head); more && !signal.aborted;) {
      await waitForReader(inFlight)
      if (signal.aborted) return
      await following
      more = await sendChunk({ kind: 'piece', id })
    }
  }

  #creditOf(nodeId: number): LinkCredit {
    return this.#credits.getOrInsertComputed(nodeId, () => ({ usedBytes: 0 }))
  }

  #abortRequest(key: string): void {
    const inFlight = this.#inFlight.get(key)
    this.#inFlight.delete(key)
    inFlight?.abort.abort()
    inFlight?.endWait.abort()
    inFlight?.pieces.fail(new Error('the forwarding broker disconnected'))
  }
}

/** Resolves when the next chunk is requested or the request is aborted. Rejects after `UNREAD_TIMEOUT_MS`. */
function waitForReader(inFlight: InFlightRequest): Promise<void> {
  inFlight.unreadSinceMs = performance.now()
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error('the response was not read')), UNREAD_TIMEOUT_MS).unref()
    inFlight.next = () => {
      clearTimeout(timer)
      inFlight.unreadSinceMs = Infinity
      resolve()
    }
  })
}
