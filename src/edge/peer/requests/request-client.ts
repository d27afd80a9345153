// Forwards client requests to another broker over the peer link and receives the responses.

import { PendingRequests } from '../../../core/foundation/base/index.ts'
import type { Peer } from '../../../core/foundation/ports/index.ts'
import { type ForwardedBody, BODY_CHUNK_BYTES_MAX, IncomingBodyChunks, OutgoingBodyChunks } from './body-chunks.ts'
import {
  type ChunkWindow,
  FORWARDED_HEADERS_MAX,
  type ForwardedMethod,
  type ForwardingHeader,
  type ForwardingHeaderOfKind,
  type ForwardingMessageSender,
} from './request-message.ts'

/** Indicates that the request was not sent at all. It has the same `code` as a refused connection in `fetch`. */
class PeerUnreachableError extends Error {
  readonly code = 'ConnectionRefused'
}

const EMPTY_BODY = new Uint8Array(0)

/** The memory for the next chunk of a response. */
interface ResponseWindow {
  /** Returns the limits of the chunk, or undefined if it must be small. */
  open(): ChunkWindow
  /** Takes a chunk that has used the link's credit. It must call `returnCredit` once. */
  fill(bytes: number, returnCredit: () => void): void
  /** Drops the chunk, and fails the response. */
  close(): void
}

export type PeerRequestInit = RequestInit & {
  readonly endWait?: AbortSignal | undefined
  readonly responseWindow?: ResponseWindow | undefined
}

interface PendingRequest {
  readonly to: number
  readonly pieces: IncomingBodyChunks
  readonly responseWindow: ResponseWindow | undefined
  onResponse(head: ForwardingHeaderOfKind<'answer'>, bytes: Uint8Array): void
  fail(error: Error): void
  /** Called when the remote broker is ready for the next chunk of the request body. */
  onChunkConsumed(): void
}

export class ForwardedRequestClient {
  readonly #channel: ForwardingMessageSender
  readonly #pending = new PendingRequests<PendingRequest>(0)
  /** The windows that hold the credit of a link, and the broker at its other end. */
  readonly #creditHolders = new Map<ResponseWindow, number>()

  constructor(sender: ForwardingMessageSender) {
    this.#channel = sender
  }

  /** Sends a request to broker `to`, like `fetch`. Rejects if the connection is lost before the response arrives. */
  fetch(
    to: number,
    target: string,
    { method = 'GET', headers, body, signal, endWait, responseWindow }: PeerRequestInit,
  ): Promise<Response> {
    if (!this.#channel.isUp(to)) return Promise.reject(new PeerUnreachableError(`there is no connection to node ${to}`))
    const sentHeaders = new Headers(headers)
    if (body instanceof Uint8Array) sentHeaders.set('content-length', String(body.length))
    else if (!body && method !== 'GET' && method !== 'HEAD') sentHeaders.set('content-length', '0')
    // A client can cause this, so it must not be reported as an invalid message.
    if (sentHeaders.count > FORWARDED_HEADERS_MAX) return Promise.reject(new PeerUnreachableError('too many headers'))
    if (signal?.aborted === true) return Promise.reject(new PeerUnreachableError('the request was cancelled'))
    const id = this.#pending.allocateId()
    return new Promise<Response>((resolve, reject) => {
      const pieces = new IncomingBodyChunks(
        () => this.#channel.sendHeader(to, { kind: 'next', id, window: responseWindow?.open() }),
        () => this.#cancel(id),
      )
      this.#pending.add(id, {
        to,
        pieces,
        responseWindow,
        onResponse: ({ status, headers: given, more }, bytes) => {
          pieces.put(bytes, more)
          const isEmpty = !more && bytes.length === 0
          resolve(new Response(isEmpty ? null : pieces.readable, { status, headers: given }))
        },
        fail: (error) => {
          pieces.fail(error)
          reject(error)
        },
        onChunkConsumed: () => {},
      })
      signal?.addEventListener('abort', () => this.#cancel(id))
      const window = responseWindow?.open()
      const requestHeader = { kind: 'ask', id, method: method as ForwardedMethod, target, window } as const
      const given = [...sentHeaders] as [string, string][]
      this.#send(to, { ...requestHeader, headers: given, more: false }, (body ?? null) as ForwardedBody | null).catch(
        (error: Error) => this.#cancel(id, error),
      )
      const sendEndWait = (): void => this.#channel.sendHeader(to, { kind: 'end-wait', id })
      if (endWait?.aborted === true) sendEndWait()
      else endWait?.addEventListener('abort', sendEndWait)
    })
  }

  onMessage({ nodeId }: Peer, head: ForwardingHeader, bytes: Uint8Array): void {
    const pending = this.#pending.matchResponse(nodeId, head.id)
    if ('usesCredit' in head && head.usesCredit)
      this.#takeCredit(nodeId, head.id, bytes.length, pending?.responseWindow)
    if (pending === undefined) return
    switch (head.kind) {
      case 'took':
        return pending.onChunkConsumed()
      case 'answer':
        pending.onResponse(head, bytes)
        return head.more ? undefined : this.#finish(head.id, null)
      case 'piece':
        pending.pieces.put(bytes, head.more)
        return head.more ? undefined : this.#finish(head.id, null)
      case 'broke':
        return this.#finish(head.id, new Error('the remote broker aborted the response'))
      default:
    }
  }

  #takeCredit(from: number, id: number, bytes: number, window: ResponseWindow | undefined): void {
    const returnCredit = (): void => this.#channel.sendHeader(from, { kind: 'credit', id, bytes })
    if (window === undefined) return returnCredit()
    this.#creditHolders.set(window, from)
    window.fill(bytes, () => this.#creditHolders.delete(window) && returnCredit())
  }

  onDown(nodeId: number): void {
    // The next link starts with its whole credit.
    for (const [window, from] of this.#creditHolders) {
      if (from !== nodeId) continue
      this.#creditHolders.delete(window)
      window.close()
    }
    const error = new Error(`the connection to node ${nodeId} was lost`)
    for (const pending of this.#pending.removeLost((to) => to === nodeId)) endRequest(pending, error)
  }

  async #send(to: number, requestHeader: ForwardingHeaderOfKind<'ask'>, body: ForwardedBody | null): Promise<void> {
    const { id } = requestHeader
    if (body === null || (body instanceof Uint8Array && body.length <= BODY_CHUNK_BYTES_MAX)) {
      return this.#channel.send(to, requestHeader, body ?? EMPTY_BODY)
    }
    await this.#channel.send(to, { ...requestHeader, more: true }, EMPTY_BODY)
    const source = new OutgoingBodyChunks(body)
    for (let piece = await source.next(); piece !== null; piece = await source.next()) {
      const pending = this.#pending.get(id)
      // The request was completed or cancelled before its body was fully sent.
      if (pending === undefined) return source.cancel()
      const taken = new Promise<void>((took) => (pending.onChunkConsumed = took))
      await this.#channel.send(to, { kind: 'body', id, more: true }, piece)
      await taken
    }
    await this.#channel.send(to, { kind: 'body', id, more: false }, EMPTY_BODY)
  }

  #cancel(id: number, error?: Error): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    this.#channel.sendHeader(pending.to, { kind: 'gone', id })
    this.#finish(id, error ?? new Error('the request was cancelled'))
  }

  /** Removes a pending request. `error` is null if the response was received completely. */
  #finish(id: number, error: Error | null): void {
    const pending = this.#pending.get(id)
    this.#pending.remove(id)
    if (pending !== undefined) endRequest(pending, error)
  }
}

/** Wakes the sender of the request body so that it stops, and fails the request unless `error` is null. */
function endRequest(pending: PendingRequest, error: Error | null): void {
  pending.onChunkConsumed()
  if (error !== null) pending.fail(error)
}
