// A pool of buffers for encoding responses. They can be reused because a `Response` copies its body. A request that is
// waiting for records holds no buffer.

import { limits } from '../../core/foundation/base/index.ts'
import { ByteWriter } from '../wire/index.ts'

/** Maximum total size of pooled buffers. The limit ensures that memory is released after a burst of large responses. */
const POOL_BYTES_MAX = 4 * limits.FETCH_BYTES_MAX
const INITIAL_BUFFER_BYTES = 64 * 1024
/** Buffers that have grown beyond this size are rarely needed, so they are not returned to the pool. */
const POOLED_BUFFER_BYTES_MAX = 2 * limits.FETCH_BYTES_MAX

export class ResponseBufferPool {
  readonly #pooled: ByteWriter[] = []
  #pooledBytes = 0

  take(): ByteWriter {
    const buffer = this.#pooled.pop()
    if (buffer === undefined) return new ByteWriter(INITIAL_BUFFER_BYTES)
    this.#pooledBytes -= buffer.bytes.length
    buffer.clear()
    return buffer
  }

  release(buffer: ByteWriter): void {
    const { length } = buffer.bytes
    if (length > POOLED_BUFFER_BYTES_MAX || this.#pooledBytes + length > POOL_BYTES_MAX) return
    this.#pooledBytes += length
    this.#pooled.push(buffer)
  }
}
