// Memory that answers are written into. It is used again for later answers, since a `Response` copies what it is given. A request that
// waits for records holds none.

import { limits } from '../../core/base/index.ts'
import { ByteWriter } from '../wire/index.ts'

/** How much is kept for later altogether, so that a burst of large answers does not keep its memory. */
const ALL_KEPT_BYTES_MAX = 4 * limits.FETCH_BYTES_MAX
const FIRST_BYTES = 64 * 1024
/** A buffer that has grown beyond this was for a rare answer, and is not kept. */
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
