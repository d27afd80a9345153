// The body of a streamed HTTP response. Writes never block, so a writer must stop while the stream is stalled.
//
// Bun copies whatever it takes from a stream and cannot send at once. It therefore gets large writes in pieces, and the
// rest stays in reserved memory, which is released when Bun asks for more after the last piece.

import { Deque, type MemoryReservation } from '../../../core/foundation/base/index.ts'
import type { CopyInUse, SharedCopies } from './shared-copies.ts'

const PIECE_BYTES = 64 * 1024

export interface OutputListener {
  /** Called when a stalled stream has passed all its bytes to the connection. */
  onDrained?(): void
  /** Called when the connection has taken a piece of a large write. */
  onProgress?(): void
  /** Called once, when the stream holds nothing more: it was sent completely, has failed, or has lost its client. */
  onEnd(): void
}

interface QueuedWrite {
  readonly bytes: Uint8Array
  readonly copy: CopyInUse | null
  /** The number of bytes that the stream has been given. */
  at: number
}

export class OutputStream {
  readonly readable: ReadableStream<Uint8Array>
  /** True while the connection has not taken everything that was written. */
  isStalled = false
  readonly #copies: SharedCopies
  readonly #listener: OutputListener
  #controller!: ReadableStreamDefaultController<Uint8Array>
  /** Most streams never need it, and an idle subscriber must stay small. */
  #queue: Deque<QueuedWrite> | null = null
  #state: 'open' | 'closing' | 'ended' = 'open'

  constructor(copies: SharedCopies, listener: OutputListener) {
    this.#copies = copies
    this.#listener = listener
    // Use the default queuing strategy of one chunk. Bun implements it natively, with half the memory of other
    // strategies.
    this.readable = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => this.#pull(),
      cancel: () => this.#end(),
    })
  }

  /** Writes a few bytes that need no reservation, such as a heartbeat. The stream takes ownership of them. */
  write(bytes: Uint8Array): void {
    if (this.#state !== 'open' || bytes.length === 0) return
    if (this.#queue !== null) return this.#queue.push({ bytes, copy: null, at: 0 })
    this.#controller.enqueue(bytes)
    this.isStalled ||= (this.#controller.desiredSize ?? 0) <= 0
  }

  /** Writes records whose size `memory` covers, and takes over that part of it. See `SharedCopies.use` for `keep`. */
  writeReserved(bytes: Uint8Array, keep: () => Uint8Array, memory: MemoryReservation): void {
    if (this.#state !== 'open') return
    if (bytes.length <= memory.pool.allowanceBytes) return this.write(keep())
    const copy = this.#copies.use(bytes, keep, memory, () => this.failAsTooSlow())
    this.#queue ??= new Deque()
    this.#queue.push({ bytes: copy.bytes, copy, at: 0 })
    this.isStalled = true
    this.#pull()
  }

  /** Ends the response after the queued bytes. */
  close(): void {
    if (this.#state !== 'open') return
    this.#state = 'closing'
    if (this.#queue === null) this.#finish()
  }

  /** Aborts the response, so that the client can distinguish the failure from a normal end. */
  fail(error: unknown): void {
    if (this.#state === 'ended') return
    this.#controller.error(error)
    this.#end()
  }

  failAsTooSlow(): void {
    this.fail(new Error('the client is reading too slowly'))
  }

  #pull(): void {
    while (this.#state !== 'ended' && (this.#controller.desiredSize ?? 0) > 0) {
      const write = this.#queue?.first()
      if (write === undefined) return this.#onEmpty()
      if (write.at === write.bytes.length) {
        this.#queue!.shift()
        write.copy?.end()
        continue
      }
      const piece = write.bytes.subarray(write.at, write.at + PIECE_BYTES)
      write.at += piece.length
      write.copy?.reader.noteProgress(piece.length)
      this.#listener.onProgress?.()
      this.#controller.enqueue(piece)
    }
  }

  #onEmpty(): void {
    this.#queue = null
    if (this.#state === 'closing') return this.#finish()
    if (!this.isStalled) return
    this.isStalled = false
    this.#listener.onDrained?.()
  }

  #finish(): void {
    this.#controller.close()
    this.#end()
  }

  #end(): void {
    if (this.#state === 'ended') return
    this.#state = 'ended'
    while (this.#queue !== null && this.#queue.count > 0) this.#queue.shift()!.copy?.end()
    this.#queue = null
    this.#listener.onEnd()
  }
}
