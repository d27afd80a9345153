// Forwards client requests between brokers. It uses the encrypted peer link if plain HTTP would send the request
// unencrypted over the network. For loopback and TLS addresses it uses ordinary HTTP, which is simpler.

import type { Peer, PeerListener } from '../../../core/ports/index.ts'
import { isTlsOrLoopback } from '../trust/hello.ts'
import type { PeerTransport } from '../peer-transport.ts'
import { PeerHttpClient } from './http-client.ts'
import { ForwardedRequestServer } from './request-server.ts'
import { ForwardedRequestClient } from './request-client.ts'
import {
  type ForwardingHeader,
  encodeForwardingHeader,
  decodeForwardingMessage,
  type ForwardingMessageSender,
} from './request-message.ts'

const SEND_RETRY_INTERVAL_MS = 5

export class ForwardedRequestChannel implements PeerListener, ForwardingMessageSender {
  readonly #transport: PeerTransport
  readonly #http: PeerHttpClient
  readonly #client = new ForwardedRequestClient(this)
  readonly #server = new ForwardedRequestServer(this)

  constructor(transport: PeerTransport) {
    this.#transport = transport
    this.#http = new PeerHttpClient(transport.resolver)
    transport.listen('request', this)
  }

  /** Starts serving the requests that other brokers forward. */
  open(handler: (request: Request) => Response | Promise<Response>): void {
    this.#server.handler = handler
  }

  /** Forwards a request over HTTP if the address is loopback or uses TLS, and otherwise over the peer link. */
  fetch(url: URL, init: RequestInit): Promise<Response> {
    if (isTlsOrLoopback(url.href)) return this.#http.fetch(url, init)
    return this.#client.fetch(this.#transport.nodeAt(url.origin) ?? 0, url.pathname + url.search, init)
  }

  isUp(nodeId: number): boolean {
    return this.#transport.isUp(nodeId)
  }

  onMessage(from: Peer, message: Uint8Array): void {
    const { head, bytes } = decodeForwardingMessage(message)
    const isFromServer =
      head.kind === 'took' || head.kind === 'answer' || head.kind === 'piece' || head.kind === 'broke'
    if (isFromServer) this.#client.onMessage(from, head, bytes)
    else this.#server.onMessage(from, head, bytes)
  }

  onDown({ nodeId }: Peer): void {
    this.#client.onDown(nodeId)
    this.#server.onDown(nodeId)
  }

  async send(to: number, head: ForwardingHeader, bytes: Uint8Array): Promise<void> {
    const parts = [encodeForwardingHeader(head), bytes]
    while (!this.#transport.send(to, 'bulk', 'request', parts)) {
      if (!this.isUp(to)) throw new Error(`the connection to node ${to} was lost`)
      await Bun.sleep(SEND_RETRY_INTERVAL_MS)
    }
  }

  sendHeader(to: number, head: ForwardingHeader): void {
    // The error can be ignored, because both brokers abort their in-flight requests when the link is lost.
    this.send(to, head, new Uint8Array(0)).catch(() => {})
  }
}
