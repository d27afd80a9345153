// Buffers the bytes of one connection in both directions, and stops reading while nobody takes them.

import {
  assert,
  Deque,
  type MemoryReader,
  type MemoryReservation,
  totalByteLength,
} from '../../../../core/foundation/base/index.ts'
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
  readonly #onTooSlow: () => void
  readonly #onFlushed: () => void
  /** The unread input is these chunks without the first `#inputAt` bytes, and has `#backlogBytes`. */
  readonly #input = new Deque<Uint8Array>()
  #inputAt = 0
  #backlogBytes = 0
  #isPaused = false
  #read: { readonly into: Uint8Array; at: number; readonly resolve: (isFilled: boolean) => void } | null = null
  /** The unsent output is these chunks without the first `#outputAt` bytes. */
  readonly #output = new Deque<Uint8Array>()
  #outputAt = 0
  /** The reservations of the output, which are released when all of it has been sent. */
  readonly #readers: MemoryReader[] = []

  constructor(transport: Transport, onFlushed: () => void, onTooSlow: () => void) {
    this.#transport = transport
    this.#onTooSlow = onTooSlow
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

  /** Queues a response, and takes over its part of `memory`. */
  send(chunks: readonly Uint8Array[], memory: MemoryReservation): void {
    const bytes = totalByteLength(chunks)
    if (bytes > memory.pool.allowanceBytes) this.#readers.push(memory.split(bytes).lend(this.#onTooSlow))
    for (const chunk of chunks) this.#output.push(chunk)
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
      for (const reader of this.#readers) reader.noteProgress(written)
      if (written < rest.length) return
      this.#output.shift()
      this.#outputAt = 0
      recycleBuffer(chunk)
    }
    while (this.#readers.length > 0) this.#readers.pop()!.end()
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
