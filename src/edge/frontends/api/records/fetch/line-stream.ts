// A streaming response that is written line by line. Writes never block, so a fast writer must await `waitForCapacity`.
// If the reader disconnects, `isClosed` becomes true and `onDisconnect` is called once. `onEnd` is called once,
// whichever side ends the response.

import type { ResponseMemoryBudget } from '../../../../http/index.ts'

const BUFFER_BYTES = 256 * 1024

export class LineResponseStream {
  readonly readable: ReadableStream<Uint8Array>
  isClosed = false
  onDisconnect: (() => void) | null = null
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #resolveCapacity: (() => void) | null = null
  #writtenBytes = 0
  readonly #responses: ResponseMemoryBudget
  readonly #onEnd: () => void

  constructor(responses: ResponseMemoryBudget, onEnd: () => void) {
    this.#responses = responses
    this.#onEnd = onEnd
    responses.streamOpened()
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
        },
        pull: () => this.#notifyCapacity(),
        cancel: () => this.handleDisconnect(),
      },
      new ByteLengthQueuingStrategy({ highWaterMark: BUFFER_BYTES }),
    )
  }

  /** Enqueues `bytes`. The stream takes ownership of them. */
  write(bytes: Uint8Array): void {
    this.#writtenBytes += bytes.length
    if (!this.isClosed && bytes.length > 0) this.#controller.enqueue(bytes)
  }

  /** Returns the number of bytes written since the previous call. */
  takeWrittenBytes(): number {
    const bytes = this.#writtenBytes
    this.#writtenBytes = 0
    return bytes
  }

  /**
   * Writes a blank line. It flushes the response headers, which are sent with the first byte, and lets both ends detect
   * a dead connection.
   */
  writeHeartbeat(): void {
    this.write(Uint8Array.of(0x0a))
  }

  /** The number of bytes that have been written to the stream but not yet consumed by the connection. */
  get queuedBytes(): number {
    return this.isClosed ? 0 : BUFFER_BYTES - (this.#controller.desiredSize ?? BUFFER_BYTES)
  }

  waitForCapacity(): Promise<void> | null {
    if (this.isClosed || (this.#controller.desiredSize ?? 0) > 0) return null
    return new Promise((resolve) => {
      this.#resolveCapacity = resolve
    })
  }

  close(): void {
    if (this.isClosed) return
    this.#end()
    this.#controller.close()
    this.#notifyCapacity()
  }

  /** Aborts the stream, so that the reader can distinguish the failure from a normal end. */
  fail(error: unknown): void {
    if (this.isClosed) return
    this.#end()
    this.#controller.error(error)
    this.#notifyCapacity()
  }

  /** Handles a disconnect by the reader. Later writes are discarded. */
  handleDisconnect(): void {
    if (this.isClosed) return
    this.#end()
    this.#notifyCapacity()
    this.onDisconnect?.()
  }

  #end(): void {
    this.isClosed = true
    this.#responses.streamClosed()
    this.#onEnd()
  }

  #notifyCapacity(): void {
    this.#resolveCapacity?.()
    this.#resolveCapacity = null
  }
}
