// The send queue of a client WebSocket. If Bun drops a message because its buffer is full, the socket is closed. If Bun
// buffers a message, no further chunk is sent until the buffer drains, so a slow reader has at most one chunk in
// memory.

import { assert } from '../../../../core/foundation/base/index.ts'
import { FREED_FRAME_BYTES_MIN } from '../feed/chunk.ts'
import type { Flushable, SocketFlushScheduler } from '../flush-scheduler.ts'

/** The subset of Bun's server WebSocket that subscription connections use. */
export interface RawClientSocket {
  /** IP address of the client, or of its proxy. */
  readonly remoteAddress: string
  /** Returns the number of bytes sent, -1 if the message was buffered, or 0 if it was dropped. */
  sendText(text: string): number
  /** Returns the same values as `sendText`. */
  sendBinary(bytes: Uint8Array): number
  cork(send: () => void): unknown
  getBufferedAmount(): number
  close(code: number, reason: string): void
  /** Closes the connection at once, and frees the buffered data. */
  terminate(): void
  ping(): unknown
  pause(): void
  resume(): void
}

/**
 * The queue is flushed immediately at this size, because batching it with later messages would save little. A larger
 * frame must not stay in the queue, because its sender frees it.
 */
const FLUSH_THRESHOLD_CHARS = FREED_FRAME_BYTES_MIN

export class SocketSendQueue implements Flushable {
  /** True while Bun is buffering outgoing data for this socket. */
  isStalled = false
  readonly #raw: RawClientSocket
  readonly #flushes: SocketFlushScheduler
  readonly #onStalled: () => void
  readonly #onDropped: () => void
  #frames: (string | Uint8Array)[] = []
  #chars = 0

  constructor(raw: RawClientSocket, flushes: SocketFlushScheduler, onStalled: () => void, onDropped: () => void) {
    this.#raw = raw
    this.#flushes = flushes
    this.#onStalled = onStalled
    this.#onDropped = onDropped
  }

  /** Queues a message. Messages queued before the next microtask flush are sent together. */
  send(frame: string | Uint8Array): void {
    this.#frames.push(frame)
    this.#chars += frame.length
    if (this.#chars >= FLUSH_THRESHOLD_CHARS) this.flush()
    else if (this.#frames.length === 1) this.#flushes.schedule(this)
  }

  /** Sends the queued messages, in one system call if possible. */
  flush(): void {
    const frames = this.#frames
    if (frames.length === 0) return
    this.#chars = 0
    if (frames.length === 1) return this.#sendNow(frames.pop()!)
    this.#frames = []
    this.#sendCorked(frames)
  }

  #sendCorked(frames: readonly (string | Uint8Array)[]): void {
    this.#raw.cork(() => frames.forEach((frame) => this.#sendNow(frame)))
  }

  /** Discards the queued messages. */
  clear(): void {
    this.#frames = []
    this.#chars = 0
  }

  #sendNow(frame: string | Uint8Array): void {
    assert(frame.length > 0, 'a frame was freed before it was sent')
    const sent = typeof frame === 'string' ? this.#raw.sendText(frame) : this.#raw.sendBinary(frame)
    if (sent > 0) return
    if (sent === 0) {
      this.#onDropped()
    } else if (!this.isStalled) {
      this.isStalled = true
      this.#onStalled()
    }
  }
}
