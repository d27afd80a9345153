// A growable buffer that all synchronous reads on an event loop share. A reader fills it and immediately lends it to a
// callback, and the next read overwrites it. `onReturned` is for tests: the simulator overwrites the bytes after the
// callback, so that code which retains a view fails immediately. In that mode the callback receives a copy, because the
// bytes may belong to a log's cache.

import type { Borrowed, BorrowedBytesCallback } from '../../foundation/base/index.ts'

const BYTES_MIN = 64 * 1024

export class ReadBuffer {
  onReturned: ((bytes: Uint8Array) => void) | null = null
  #bytes = new Uint8Array(0)

  /**
   * Returns a view of the buffer for the caller to fill. The caller must pass it to its callback before the next read
   * overwrites it.
   */
  take(bytes: number): Uint8Array {
    if (bytes > this.#bytes.length) {
      let capacity = Math.max(BYTES_MIN, this.#bytes.length)
      while (capacity < bytes) capacity *= 2
      this.#bytes = new Uint8Array(capacity)
    }
    return this.#bytes.subarray(0, bytes)
  }

  readBorrowed(bytes: Uint8Array, nextOffset: number, use: BorrowedBytesCallback<Uint8Array>): void {
    const borrowed = this.onReturned === null ? bytes : bytes.slice()
    use(borrowed as Borrowed<Uint8Array>, nextOffset)
    this.onReturned?.(borrowed)
  }
}
