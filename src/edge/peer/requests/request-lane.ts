// Forwards client requests between brokers over the encrypted peer link if a direct HTTP connection would be
// unencrypted on the network. Loopback and TLS addresses use ordinary HTTP, which is simpler.

import type { Peer, PeerListener } from '../../../core/ports/index.ts'
import { isSafeAddress } from '../trust/hello.ts'
import type { PeerTransport } from '../peer-transport.ts'
import { Answering } from './answering.ts'
import { Asking } from './asking.ts'
import { type Head, headBytes, readRequestMessage, type RequestSender } from './request-message.ts'

const FULL_LOOK_MS = 5

export class RequestLane implements PeerListener, RequestSender {
  readonly #transport: PeerTransport
  readonly #asking = new Asking(this)
  readonly #answering = new Answering(this)

  constructor(transport: PeerTransport) {
    this.#transport = transport
    transport.listen('request', this)
  }

  /** Starts serving the requests that other brokers forward. */
  open(handler: (request: Request) => Response | Promise<Response>): void {
    this.#answering.handler = handler
  }

  /**
   * Forwards a request over the peer link. Returns null if the address is loopback or uses TLS, in which case the
   * caller uses HTTP.
   */
  fetch(url: URL, init: RequestInit): Promise<Response> | null {
    if (isSafeAddress(url.href)) return null
    return this.#asking.fetch(this.#transport.nodeAt(url.origin) ?? 0, url.pathname + url.search, init)
  }

  isUp(nodeId: number): boolean {
    return this.#transport.isUp(nodeId)
  }

  onMessage(from: Peer, message: Uint8Array): void {
    const { head, bytes } = readRequestMessage(message)
    const isAnswer = head.kind === 'took' || head.kind === 'answer' || head.kind === 'piece' || head.kind === 'broke'
    if (isAnswer) this.#asking.onMessage(from, head, bytes)
    else this.#answering.onMessage(from, head, bytes)
  }

  onDown({ nodeId }: Peer): void {
    this.#asking.onDown(nodeId)
    this.#answering.onDown(nodeId)
  }

  async send(to: number, head: Head, bytes: Uint8Array): Promise<void> {
    const parts = [headBytes(head), bytes]
    while (!this.#transport.send(to, 'bulk', 'request', parts)) {
      if (!this.isUp(to)) throw new Error(`the connection to node ${to} was lost`)
      await Bun.sleep(FULL_LOOK_MS)
    }
  }

  tell(to: number, head: Head): void {
    // The error can be ignored, because both brokers abort their in-flight requests when the link is lost.
    this.send(to, head, new Uint8Array(0)).catch(() => {})
  }
}
