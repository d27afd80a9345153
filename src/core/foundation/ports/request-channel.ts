// Sends requests and replies to other brokers. A broker closes the link that brings an invalid message, which fails the
// requests of all clients. The sender therefore runs the receiver's checks first, on the bytes that it would send.

import { totalByteLength } from '../base/index.ts'
import {
  InvalidPeerMessageError,
  PEER_MESSAGE_BYTES_MAX,
  type PeerChannelName,
  type PeerNetwork,
  type RequestSubject,
} from './peers.ts'

/** The wire format of one subject. */
export interface RequestFormat<Message> {
  readonly subject: RequestSubject
  readonly channel: PeerChannelName
  encode(message: Message): readonly Uint8Array[]
  /** Runs the receiver's decoder on the encoded message. Throws `InvalidPeerMessageError` as that would. */
  validate(parts: readonly Uint8Array[], message: Message): unknown
}

/** `unsent` means that the link is down or full. After `invalid`, the caller must fail the request and not retry it. */
export type SendResult = 'sent' | 'unsent' | 'invalid'

export class RequestChannel<Message> {
  readonly #peers: PeerNetwork
  readonly #format: RequestFormat<Message>

  constructor(peers: PeerNetwork, format: RequestFormat<Message>) {
    this.#peers = peers
    this.#format = format
  }

  send(to: number, message: Message): SendResult {
    const { channel, subject } = this.#format
    const parts = this.#format.encode(message)
    const fault = this.#findFault(parts, message)
    // The type of `PeerNetwork.send` excludes these subjects, so that no other code can skip the check.
    if (fault === null) return this.#peers.send(to, channel, subject as never, parts) ? 'sent' : 'unsent'
    this.#peers.reportWithheld(to, subject, fault)
    return 'invalid'
  }

  /** Whether the receiver would accept a message. Unlike `send`, it reports nothing. */
  accepts(message: Message): boolean {
    return this.#findFault(this.#format.encode(message), message) === null
  }

  #findFault(parts: readonly Uint8Array[], message: Message): string | null {
    if (totalByteLength(parts) > PEER_MESSAGE_BYTES_MAX) return `the message exceeds ${PEER_MESSAGE_BYTES_MAX} bytes`
    try {
      this.#format.validate(parts, message)
      return null
    } catch (error) {
      if (error instanceof InvalidPeerMessageError) return error.message
      throw error
    }
  }
}
