// A streaming response that is written line by line. Writes never block, so a fast writer must await `waitForCapacity`.
// If the reader disconnects or is too slow, `isClosed` becomes true and `onDisconnect` is called once. `onEnd` is called
// once, whichever side ends the response.

import type { MemoryReservation } from '../../../../../core/foundation/base/index.ts'
import type { ResponseMemoryBudget } from '../../../../http/index.ts'
import type { OutputStream } from '../../../../operations/index.ts'

export class LineResponseStream {
  isClosed = false
  onDisconnect: (() => void) | null = null
  readonly #output: OutputStream
  #resolveCapacity: (() => void) | null = null
  #writtenBytes = 0
  readonly #onEnd: () => void

  constructor(responses: ResponseMemoryBudget, onEnd: () => void) {
    this.#onEnd = onEnd
    this.#output = responses.openStream({
      onDrained: () => this.#notifyCapacity(),
      onEnd: () => this.handleDisconnect(),
    })
  }

  get readable(): ReadableStream<Uint8Array> {
    return this.#output.readable
  }

  /** Writes a short line. The stream takes ownership of `bytes`. */
  write(bytes: Uint8Array): void {
    this.#writtenBytes += bytes.length
    if (!this.isClosed) this.#output.write(bytes)
  }

  /** See `OutputStream.writeReserved`. */
  writeReserved(bytes: Uint8Array, keep: () => Uint8Array, memory: MemoryReservation): void {
    this.#writtenBytes += bytes.length
    if (!this.isClosed) this.#output.writeReserved(bytes, keep, memory)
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

  waitForCapacity(): Promise<void> | null {
    if (this.isClosed || !this.#output.isStalled) return null
    return new Promise((resolve) => {
      this.#resolveCapacity = resolve
    })
  }

  close(): void {
    if (this.isClosed) return
    this.#end()
    this.#output.close()
  }

  /** Aborts the stream, so that the reader can distinguish the failure from a normal end. */
  fail(error: unknown): void {
    if (this.isClosed) return
    this.#end()
    this.#output.fail(error)
  }

  /** Handles a disconnect by the reader. Later writes are discarded. */
  handleDisconnect(): void {
    if (this.isClosed) return
    this.#end()
    this.onDisconnect?.()
  }

  #end(): void {
    this.isClosed = true
    this.#onEnd()
    this.#notifyCapacity()
  }

  #notifyCapacity(): void {
    this.#resolveCapacity?.()
    this.#resolveCapacity = null
  }
}
