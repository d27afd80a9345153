// A pool of buffers for encoding responses. They can be reused because a `Response` copies its body. A request that is
// waiting for records holds no buffer.

import { limits } from '../../core/foundation/base/index.ts'
import { ByteWriter, freeBuffer } from '../wire/index.ts'

const INITIAL_BUFFER_BYTES = 16 * 1024
/** Buffers that have grown beyond this size are rarely needed, so they are not returned to the pool. */
const POOLED_BUFFER_BYTES_MAX = 2 * limits.FETCH_BYTES_MAX

export class ResponseBufferPool {
  readonly #bytesMax: number
  readonly #free: ByteWriter[] = []
  /** The size of each pooled buffer. A buffer in use still counts, because its response reserves only what it writes. */
  readonly #sizes = new Map<ByteWriter, number>()
  #pooledBytes = 0

  constructor(bytesMax: number = limits.RESPONSE_BUFFER_BYTES_MAX) {
    this.#bytesMax = bytesMax
  }

  /** Returns an empty buffer. The caller must pass it to `release` or `forget`. */
  take(): ByteWriter {
    const buffer = this.#free.pop() ?? new ByteWriter(INITIAL_BUFFER_BYTES)
    buffer.clear()
    return buffer
  }

  release(buffer: ByteWriter): void {
    const { length } = buffer.bytes
    if (this.#sizes.get(buffer) !== length) {
      this.forget(buffer)
      if (length > POOLED_BUFFER_BYTES_MAX || this.#pooledBytes + length > this.#bytesMax)
        return freeBuffer(buffer.bytes)
      this.#sizes.set(buffer, length)
      this.#pooledBytes += length
    }
    this.#free.push(buffer)
  }

  /** Leaves a buffer to the caller. */
  forget(buffer: ByteWriter): void {
    this.#pooledBytes -= this.#sizes.get(buffer) ?? 0
    this.#sizes.delete(buffer)
  }
}
