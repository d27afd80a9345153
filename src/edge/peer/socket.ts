// One socket between two brokers, whichever of them opened it: first a handshake in text, then a lane of binary frames. What it is
// given while it buffers too much is refused; a socket that drops a frame, is silent, or sends what is no frame, is closed.

import { lengthOf } from '../../core/base/index.ts'
import type { PeerSubject } from '../../core/ports/index.ts'
import { aliveFrame, Assembly, framesOf } from './frames.ts'
import type { Handshake, HandshakeStep } from './trust/handshake.ts'
import type { Seal } from './trust/seal.ts'
import { CloseCode, printable, reasonText, type Refused } from './refused.ts'

/** Of a socket what is used of it. */
export interface RawSocket {
  sendText(text: string): void
  /** The bytes are the caller's again when this returns. False: dropped. */
  sendBytes(bytes: Uint8Array): boolean
  bufferedBytes(): number
  close(code: number, reason: string): void
  /** Of the other side, as the kernel has it; empty where it is not known. */
  readonly remoteAddress: string
}

export type Established = Extract<HandshakeStep, { kind: 'done' }>

export interface SocketOwner {
  onEstablished(socket: PeerSocket, established: Established): void
  onMessage(socket: PeerSocket, subject: PeerSubject, bytes: Uint8Array): void
  /** Once, also when it never was established. `refused` is what the other side said, or what was said to it. */
  onClosed(socket: PeerSocket, refused: Refused): void
}

/** One message fits when half of this is waiting. The server's own limit, for all its sockets, is higher. */
const BUFFERED_BYTES_MAX = 6 << 20
const HANDSHAKE_CHARS_MAX = 256 * 1024
/** Something is sent at least so often, */
const ALIVE_MS = 2_000
/** and a socket from which nothing came for so long is given up. */
const SILENT_MS = 8_000
/** From the opening of the socket to the end of its handshake: one that takes longer holds a slot that others need. */
const HANDSHAKE_MS = 2_000
/** A lane that is alive has heard something within this time. */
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

  /** False: too much waits already, or it is closed; nothing was sent. */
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

  /** Called now and then. */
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

  /** The other side closed it, or it broke. */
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
