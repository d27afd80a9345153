// Buffers the bytes of one connection in both directions, and stops reading while nobody takes them.

import { assert, Deque, type WeightedSemaphore } from '../../../../core/foundation/base/index.ts'
import { recycleBuffer } from '../protocol/buffer-pool.ts'

/** Up to this backlog the socket is still read, which is the only way to notice that the client has gone. */
const BACKLOG_BYTES_MAX = 64 * 1024

/** The part of a socket that a connection uses. */
export interface Transport {
  /** Returns how many of the bytes were copied. If not all, the socket calls `Channel.flush` later. */
  write(bytes: Uint8Array): number
  pause(): void
  resume(): void
  /** Closes the socket after the accepted bytes have been sent. */
  end(): void
  terminate(): void
}

export class Channel {
  /** Bytes that arrived before the end can still be read, because a producer with acks=0 closes right after its writes. */
  hasEnded = false
  /** The total of the bytes that the socket has accepted. */
  sentBytes = 0
  readonly #transport: Transport
  readonly #memory: WeightedSemaphore
  readonly #onFlushed: () => void
  /** The unread input is these chunks without the first `#inputAt` bytes, and has `#backlogBytes`. */
  readonly #input = new Deque<Uint8Array>()
  #inputAt = 0
  #backlogBytes = 0
  #isPaused = false
  #read: { readonly into: Uint8Array; at: number; readonly resolve: (isFilled: boolean) => void } | null = null
  /** The unsent output is these chunks without the first `#outputAt` bytes. Each is reserved in `#memory`. */
  readonly #output = new Deque<Uint8Array>()
  #outputAt = 0

  constructor(transport: Transport, memory: WeightedSemaphore, onFlushed: () => void) {
    this.#transport = transport
    this.#memory = memory
    this.#onFlushed = onFlushed
  }

  get hasInput(): boolean {
    return this.#backlogBytes > 0
  }

  get hasOutput(): boolean {
    return this.#output.count > 0
  }

  /** Takes over a chunk that has arrived. */
  receive(chunk: Uint8Array): void {
    if (this.hasEnded) return
    this.#input.push(chunk)
    this.#backlogBytes += chunk.length
    this.#deliver()
  }

  /** Fills `into` from position `at` on. Resolves to false if the input ends first. Only one read may be pending. */
  read(into: Uint8Array, at = 0): Promise<boolean> {
    assert(this.#read === null, 'a Kafka connection reads one request at a time')
    return new Promise((resolve) => {
      this.#read = { into, at, resolve }
      this.#deliver()
    })
  }

  send(chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) {
      this.#memory.take(chunk.length)
      this.#output.push(chunk)
    }
    this.flush()
  }

  flush(): void {
    for (let chunk = this.#output.first(); chunk !== undefined; chunk = this.#output.first()) {
      const rest = this.#outputAt === 0 ? chunk : chunk.subarray(this.#outputAt)
      const written = this.hasEnded ? rest.length : Math.max(0, this.#transport.write(rest))
      // A failed write can end the channel, which empties the output.
      if (chunk !== this.#output.first()) break
      this.sentBytes += written
      this.#outputAt += written
      if (written < rest.length) return
      this.#output.shift()
      this.#outputAt = 0
      this.#memory.release(chunk.length)
      recycleBuffer(chunk)
    }
    this.#onFlushed()
  }

  /** Discards the output, and accepts no more input. */
  end(): void {
    this.hasEnded = true
    this.flush()
    this.#deliver()
  }

  #deliver(): void {
    const read = this.#read
    for (let chunk = this.#input.first(); read !== null && chunk !== undefined; chunk = this.#input.first()) {
      const count = Math.min(chunk.length - this.#inputAt, read.into.length - read.at)
      read.into.set(chunk.subarray(this.#inputAt, this.#inputAt + count), read.at)
      read.at += count
      this.#inputAt += count
      this.#backlogBytes -= count
      if (this.#inputAt < chunk.length) break
      this.#input.shift()
      this.#inputAt = 0
    }
    if (read !== null && (read.at === read.into.length || this.hasEnded)) {
      this.#read = null
      read.resolve(read.at === read.into.length)
    }
    if (this.hasEnded || this.#isPaused === this.#backlogBytes > BACKLOG_BYTES_MAX) return
    this.#isPaused = !this.#isPaused
    if (this.#isPaused) this.#transport.pause()
    else this.#transport.resume()
  }
}
