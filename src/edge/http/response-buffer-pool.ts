// A pool of buffers for encoding responses. They can be reused because a `Response` copies its body. A request that is
// waiting for records holds no buffer.

import { limits } from '../../core/foundation/base/index.ts'
import { ByteWriter } from '../wire/index.ts'

const INITIAL_BUFFER_BYTES = 64 * 1024
/** Buffers that have grown beyond this size are rarely needed, so they are not returned to the pool. */
const POOLED_BUFFER_BYTES_MAX = 2 * limits.FETCH_BYTES_MAX

export class ResponseBufferPool {
  readonly #pooled: ByteWriter[] = []
  readonly #bytesMax: number
  #pooledBytes = 0

  constructor(bytesMax: number = limits.RESPONSE_BUFFER_BYTES_MAX) {
    this.#bytesMax = bytesMax
  }

  take(): ByteWriter {
    const buffer = this.#pooled.pop()
    if (buffer === undefined) return new ByteWriter(INITIAL_BUFFER_BYTES)
    this.#pooledBytes -= buffer.bytes.length
    buffer.clear()
    return buffer
  }

  release(buffer: ByteWriter): void {
    const { length } = buffer.bytes
    if (length > POOLED_BUFFER_BYTES_MAX || this.#pooledBytes + length > this.#bytesMax) return
    this.#pooledBytes += length
    this.#pooled.push(buffer)
  }
}
