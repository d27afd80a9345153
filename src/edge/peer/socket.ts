// One WebSocket between two brokers, in either direction. It carries a text handshake followed by binary frames. A send
// fails while too much data is buffered. The socket is closed if it drops a frame, stays silent or receives an invalid
// frame.

import { lengthOf } from '../../core/base/index.ts'
import type { PeerSubject } from '../../core/ports/index.ts'
import { aliveFrame, Assembly, framesOf } from './frames.ts'
import type { Handshake, HandshakeStep } from './trust/handshake.ts'
import type { Seal } from './trust/seal.ts'
import { CloseCode, printable, reasonText, type Refused } from './refused.ts'

/** The operations that `PeerSocket` needs from a client or server WebSocket. */
export interface RawSocket {
  sendText(text: string): void
  /** Sends a binary frame. The caller may reuse `bytes` after the call. Returns false if the frame was dropped. */
  sendBytes(bytes: Uint8Array): boolean
  bufferedBytes(): number
  close(code: number, reason: string): void
  /** The peer's IP address as reported by the kernel, or an empty string if it is unknown. */
  readonly remoteAddress: string
}

export type Established = Extract<HandshakeStep, { kind: 'done' }>

export interface SocketOwner {
  onEstablished(socket: PeerSocket, established: Established): void
  onMessage(socket: PeerSocket, subject: PeerSubject, bytes: Uint8Array): void
  /**
   * Called exactly once, even if the handshake never completed. `refused` is the close reason that was received or
   * sent.
   */
  onClosed(socket: PeerSocket, refused: Refused): void
}

/**
 * Send buffer limit. A message of maximum size still fits if the buffer is half full. The server's own limit is higher.
 */
const BUFFERED_BYTES_MAX = 6 << 20
const HANDSHAKE_CHARS_MAX = 256 * 1024
/** A keepalive frame is sent if nothing else was sent for this long. */
const ALIVE_MS = 2_000
/** A socket is closed if it receives nothing for this long. */
const SILENT_MS = 8_000
/**
 * Time limit for the handshake, measured from the opening of the socket. A slow handshake occupies a slot that other
 * peers need.
 */
const HANDSHAKE_MS = 2_000
/** A channel counts as alive if it has received data within this time. */
export const FRESH_MS = 2 * ALIVE_MS

export class PeerSocket {
  readonly #raw: RawSocket
  readonly #handshake: Handshake
  readonly #owner: SocketOwner
  readonly #assembly = new Assembly()
  readonly #openedAtMs: number
  #isEstablished = false
  #seal: Seal | null = null
  #isClosed = false
  #heardAtMs: number
  #sentAtMs: number

  constructor(raw: RawSocket, handshake: Handshake, owner: SocketOwner, nowMs: number) {
    this.#raw = raw
    this.#handshake = handshake
    this.#owner = owner
    this.#openedAtMs = nowMs
    this.#heardAtMs = nowMs
    this.#sentAtMs = nowMs
  }

  get heardAtMs(): number {
    return this.#heardAtMs
  }

  /** Sends a message. Returns false if the socket is closed, its send buffer is full, or a frame was dropped. */
  send(subject: PeerSubject, parts: readonly Uint8Array[], nowMs: number): boolean {
    if (this.#isClosed || this.#raw.bufferedBytes() + lengthOf(parts) > BUFFERED_BYTES_MAX) return false
    this.#sentAtMs = nowMs
    for (const frame of framesOf(subject, parts)) {
      if (this.#raw.sendBytes(this.#sealed(frame))) continue
      this.close({ code: CloseCode.busy, reason: 'a frame was dropped' })
      return false
    }
    return true
  }

  text(text: string, nowMs: number): void {
    if (this.#isClosed) return
    this.#heardAtMs = nowMs
    if (this.#isEstablished || text.length > HANDSHAKE_CHARS_MAX)
      return this.#malformed('text frames are allowed in the handshake only')
    const step = this.#handshake.receive(text)
    switch (step.kind) {
      case 'send':
        return this.#raw.sendText(step.text)
      case 'refuse':
        return this.close(step.refused)
      case 'done':
        this.#isEstablished = true
        this.#seal = step.seal
        if (step.text !== null) this.#raw.sendText(step.text)
        return this.#owner.onEstablished(this, step)
    }
  }

  bytes(frame: Uint8Array, nowMs: number): void {
    if (this.#isClosed) return
    this.#heardAtMs = nowMs
    if (!this.#isEstablished) return this.#malformed('a binary frame arrived before the handshake finished')
    const opened = this.#seal === null ? frame : this.#seal.open(frame)
    if (opened === null) return this.#malformed('a frame failed authentication: it was changed in transit')
    const taken = this.#assembly.take(opened)
    if (taken.kind === 'garbage') this.#malformed(taken.why)
    else if (taken.kind === 'message') this.#owner.onMessage(this, taken.subject, taken.bytes)
  }

  /** Enforces the handshake and idle timeouts, and sends a keepalive if one is due. Must be called periodically. */
  look(nowMs: number): void {
    if (this.#isClosed) return
    if (!this.#isEstablished && nowMs - this.#openedAtMs >= HANDSHAKE_MS) {
      return this.close({ code: CloseCode.late, reason: `the handshake timed out after ${HANDSHAKE_MS} ms` })
    }
    if (nowMs - this.#heardAtMs >= SILENT_MS) {
      return this.close({ code: CloseCode.late, reason: `no data was received for ${SILENT_MS} ms` })
    }
    if (!this.#isEstablished || nowMs - this.#sentAtMs < ALIVE_MS) return
    this.#sentAtMs = nowMs
    if (!this.#raw.sendBytes(this.#sealed(aliveFrame)))
      this.close({ code: CloseCode.busy, reason: 'a frame was dropped' })
  }

  #sealed(frame: Uint8Array): Uint8Array {
    return this.#seal === null ? frame : this.#seal.close(frame)
  }

  close(refused: Refused): void {
    if (this.#isClosed) return
    this.#raw.close(refused.code, reasonText(refused.reason))
    this.closed(refused)
  }

  /** Marks the socket as closed and notifies the owner. Also called if the peer closed the connection or it failed. */
  closed(refused: Refused): void {
    if (this.#isClosed) return
    this.#isClosed = true
    const { isProven } = this.#handshake
    this.#owner.onClosed(this, {
      code: refused.code,
      reason: printable(refused.reason),
      ...(refused.isOtherCluster === true && { isOtherCluster: true }),
      ...(isProven ? { isProven } : null),
    })
  }

  #malformed(reason: string): void {
    this.close({ code: CloseCode.malformed, reason })
  }
}
