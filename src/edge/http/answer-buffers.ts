// A pool of buffers for encoding responses. They can be reused because a `Response` copies its body. A request that is
// waiting for records holds no buffer.

import { limits } from '../../core/base/index.ts'
import { ByteWriter } from '../wire/index.ts'

/** Maximum total size of pooled buffers, so that the memory of a burst of large responses is released. */
const ALL_KEPT_BYTES_MAX = 4 * limits.FETCH_BYTES_MAX
const FIRST_BYTES = 64 * 1024
/** Buffers that have grown beyond this size are rarely needed, so they are not returned to the pool. */
const KEPT_BYTES_MAX = 2 * limits.FETCH_BYTES_MAX

export class AnswerBuffers {
  readonly #kept: ByteWriter[] = []
  #keptBytes = 0

  take(): ByteWriter {
    const buffer = this.#kept.pop()
    if (buffer === undefined) return new ByteWriter(FIRST_BYTES)
    this.#keptBytes -= buffer.bytes.length
    buffer.clear()
    return buffer
  }

  give(buffer: ByteWriter): void {
    const { length } = buffer.bytes
    if (length > KEPT_BYTES_MAX || this.#keptBytes + length > ALL_KEPT_BYTES_MAX) return
    this.#keptBytes += length
    this.#kept.push(buffer)
  }
}
