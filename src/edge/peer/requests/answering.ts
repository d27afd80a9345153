// Serves client requests that other brokers forward over the peer link, by passing them to the local HTTP handler.

import type { Peer } from '../../../core/ports/index.ts'
import { Pieces, Source } from './pieces.ts'
import type { Head, HeadOf, RequestSender } from './request-message.ts'

const UNDER_WAY_MAX = 10_000
const NOTHING = new Uint8Array(0)

interface UnderWay {
  readonly from: number
  /** The request body, which arrives in chunks. */
  readonly pieces: Pieces
  readonly abort: AbortController
  /** Called when the forwarding broker requests the next chunk of the response. */
  next(): void
}

export class Answering {
  readonly #lane: RequestSender
  /** In-flight requests, keyed by the forwarding broker's node id and its request id. */
  readonly #underWay = new Map<string, UnderWay>()
  /** The local HTTP handler. Null while this broker is starting. */
  handler: ((request: Request) => Response | Promise<Response>) | null = null

  constructor(lane: RequestSender) {
    this.#lane = lane
  }

  onMessage({ nodeId }: Peer, head: Head, bytes: Uint8Array): void {
    const key = `${nodeId} ${head.id}`
    switch (head.kind) {
      case 'ask':
        return void this.#answer(nodeId, key, head, bytes)
      case 'body':
        return this.#underWay.get(key)?.pieces.put(bytes, head.more)
      case 'next':
        return this.#underWay.get(key)?.next()
      case 'gone':
        return this.#end(key)
      default:
    }
  }

  onDown(nodeId: number): void {
    for (const [key, { from }] of [...this.#underWay]) if (from === nodeId) this.#end(key)
  }

  async #answer(from: number, key: string, ask: HeadOf<'ask'>, first: Uint8Array): Promise<void> {
    const { id, method, target, headers, more } = ask
    const { handler } = this
    if (handler === null || this.#underWay.size >= UNDER_WAY_MAX || this.#underWay.has(key)) {
      return this.#lane.tell(from, { kind: 'broke', id })
    }
    const pieces = new Pieces(
      () => this.#lane.tell(from, { kind: 'took', id }),
      () => {},
    )
    const underWay: UnderWay = { from, pieces, abort: new AbortController(), next: () => {} }
    this.#underWay.set(key, underWay)
    const body = more ? pieces.readable : first.length === 0 ? null : (first as Uint8Array<ArrayBuffer>)
    const { signal } = underWay.abort
    try {
      const init = { method, headers, signal, ...(body !== null && { body, duplex: 'half' }) }
      await this.#send(from, id, underWay, await handler(new Request(`http://broker${target}`, init as RequestInit)))
    } catch {
      this.#lane.tell(from, { kind: 'broke', id })
    } finally {
      this.#underWay.delete(key)
    }
  }

  async #send(to: number, id: number, underWay: UnderWay, { status, headers, body }: Response): Promise<void> {
    const { signal } = underWay.abort
    const source = new Source(body ?? NOTHING)
    signal.addEventListener('abort', () => {
      source.cancel()
      underWay.next()
    })
    let piece = await source.next()
    let following = source.next()
    // Most responses have a single chunk. If the stream has already ended, send the entire response in one message.
    const isOver = piece === null || (await Promise.race([following, Bun.sleep(0)])) === null
    const answer = { kind: 'answer', id, status, headers: [...headers] as [string, string][], more: !isOver } as const
    await this.#lane.send(to, answer, piece ?? NOTHING)
    for (let more = answer.more; more;) {
      await new Promise<void>((next) => (underWay.next = next))
      if (signal.aborted) return
      piece = await following
      more = piece !== null
      if (more) following = source.next()
      await this.#lane.send(to, { kind: 'piece', id, more }, piece ?? NOTHING)
    }
  }

  #end(key: string): void {
    const underWay = this.#underWay.get(key)
    this.#underWay.delete(key)
    underWay?.abort.abort()
    underWay?.pieces.fail(new Error('the forwarding broker disconnected'))
  }
}
