// The send queue of a socket. Bun's `send` returns 0 when a message does not fit its buffer and is dropped: that ends the socket. It
// returns -1 when the message is buffered; until the buffer has drained no unit is added, so a slow reader holds one unit in memory.

import type { Flushed, Flushes } from '../flushes.ts'

/** The part of a Bun socket that is used here. */
export interface RawSocket {
  /** Of the client, or of the proxy before it. */
  readonly remoteAddress: string
  /** Returns the bytes sent, -1 when they were buffered, and 0 when they were dropped. */
  sendText(text: string): number
  cork(send: () => void): unknown
  getBufferedAmount(): number
  close(code: number, reason: string): void
  pause(): void
  resume(): void
}

/** A queue of more than this is sent at once: joining it with later messages would save little. */
const FLUSH_CHARS = 64 * 1024

export class Outbox implements Flushed {
  /** True while Bun buffers what it is sent. */
  isStalled = false
  readonly #raw: RawSocket
  readonly #flushes: Flushes
  readonly #onStalled: () => void
  readonly #onDropped: () => void
  #texts: string[] = []
  #chars = 0

  constructor(raw: RawSocket, flushes: Flushes, onStalled: () => void, onDropped: () => void) {
    this.#raw = raw
    this.#flushes = flushes
    this.#onStalled = onStalled
    this.#onDropped = onDropped
  }

  /** Queues a message. Messages of one step are sent together. */
  send(text: string): void {
    this.#texts.push(text)
    this.#chars += text.length
    if (this.#chars >= FLUSH_CHARS) this.flush()
    else if (this.#texts.length === 1) this.#flushes.soon(this)
  }

  /** Sends what is queued, in one system call where Bun can join it. */
  flush(): void {
    const texts = this.#texts
    if (texts.length === 0) return
    this.#texts = []
    this.#chars = 0
    if (texts.length === 1) this.#sendNow(texts[0])
    else this.#raw.cork(() => texts.forEach((text) => this.#sendNow(text)))
  }

  /** Drops what is queued. */
  clear(): void {
    this.#texts = []
    this.#chars = 0
  }

  #sendNow(text: string): void {
    const sent = this.#raw.sendText(text)
    if (sent > 0) return
    if (sent === 0) {
      this.#onDropped()
    } else if (!this.isStalled) {
      this.isStalled = true
      this.#onStalled()
    }
  }
}
