// Forwards client requests to another broker over the peer link and receives the responses.

import type { Peer } from '../../../core/ports/index.ts'
import { type Body, PIECE_BYTES_MAX, Pieces, Source } from './pieces.ts'
import type { AskedMethod, Head, HeadOf, RequestSender } from './request-message.ts'

/** Indicates that the request was not sent at all. It has the same `code` as a refused connection in `fetch`. */
class Unreached extends Error {
  readonly code = 'ConnectionRefused'
}

const NOTHING = new Uint8Array(0)

interface Asked {
  readonly to: number
  readonly pieces: Pieces
  answered(head: HeadOf<'answer'>, bytes: Uint8Array): void
  fail(error: Error): void
  /** Called when the remote broker is ready for the next chunk of the request body. */
  took(): void
}

export class Asking {
  readonly #lane: RequestSender
  readonly #asked = new Map<number, Asked>()
  #nextId = 0

  constructor(lane: RequestSender) {
    this.#lane = lane
  }

  /** Sends a request to broker `to`, like `fetch`. Rejects if the connection is lost before the response arrives. */
  fetch(to: number, target: string, { method = 'GET', headers, body, signal }: RequestInit): Promise<Response> {
    if (!this.#lane.isUp(to)) return Promise.reject(new Unreached(`there is no connection to node ${to}`))
    const id = this.#nextId++
    return new Promise<Response>((resolve, reject) => {
      const pieces = new Pieces(
        () => this.#lane.tell(to, { kind: 'next', id }),
        () => this.#giveUp(id),
      )
      this.#asked.set(id, {
        to,
        pieces,
        answered: ({ status, headers: given, more }, bytes) => {
          pieces.put(bytes, more)
          const isEmpty = !more && bytes.length === 0
          resolve(new Response(isEmpty ? null : pieces.readable, { status, headers: given }))
        },
        fail: (error) => {
          pieces.fail(error)
          reject(error)
        },
        took: () => {},
      })
      signal?.addEventListener('abort', () => this.#giveUp(id))
      const ask = { kind: 'ask', id, method: method as AskedMethod, target } as const
      const given = [...new Headers(headers)] as [string, string][]
      this.#send(to, { ...ask, headers: given, more: false }, (body ?? null) as Body | null).catch((error: Error) =>
        this.#end(id, error),
      )
    })
  }

  onMessage({ nodeId }: Peer, head: Head, bytes: Uint8Array): void {
    const asked = this.#asked.get(head.id)
    if (asked?.to !== nodeId) return
    switch (head.kind) {
      case 'took':
        return asked.took()
      case 'answer':
        asked.answered(head, bytes)
        return head.more ? undefined : this.#end(head.id, null)
      case 'piece':
        asked.pieces.put(bytes, head.more)
        return head.more ? undefined : this.#end(head.id, null)
      case 'broke':
        return this.#end(head.id, new Error('the remote broker aborted the response'))
      default:
    }
  }

  onDown(nodeId: number): void {
    const error = new Error(`the connection to node ${nodeId} was lost`)
    for (const [id, { to }] of [...this.#asked]) if (to === nodeId) this.#end(id, error)
  }

  async #send(to: number, ask: HeadOf<'ask'>, body: Body | null): Promise<void> {
    const { id } = ask
    if (body === null || (body instanceof Uint8Array && body.length <= PIECE_BYTES_MAX)) {
      return this.#lane.send(to, ask, body ?? NOTHING)
    }
    await this.#lane.send(to, { ...ask, more: true }, NOTHING)
    const source = new Source(body)
    for (let piece = await source.next(); piece !== null; piece = await source.next()) {
      const asked = this.#asked.get(id)
      // The request was completed or cancelled before its body was fully sent.
      if (asked === undefined) return source.cancel()
      const taken = new Promise<void>((took) => (asked.took = took))
      await this.#lane.send(to, { kind: 'body', id, more: true }, piece)
      await taken
    }
    await this.#lane.send(to, { kind: 'body', id, more: false }, NOTHING)
  }

  #giveUp(id: number): void {
    const asked = this.#asked.get(id)
    if (asked === undefined) return
    this.#lane.tell(asked.to, { kind: 'gone', id })
    this.#end(id, new Error('the request was cancelled'))
  }

  /** Removes a pending request. `error` is null if the response was received completely. */
  #end(id: number, error: Error | null): void {
    const asked = this.#asked.get(id)
    this.#asked.delete(id)
    asked?.took()
    if (error !== null) asked?.fail(error)
  }
}
