// Lets the clients that are receiving the same bytes share one copy of them, and one reservation.
//
// Copies are matched by their content. No key has to describe a filter, a format or a permission, and a copy cannot
// become stale. It exists only while a client is reading it.

import type { MemoryReader, MemoryReservation } from '../../../core/foundation/base/index.ts'

/** The first and last bytes select the only copy that is compared in full. They include the offsets or the cursor. */
const SAMPLE_BYTES = 256

interface Copy {
  readonly bytes: Uint8Array
  readonly memory: MemoryReservation
}

/** One client's use of a copy. */
export interface CopyInUse {
  readonly bytes: Uint8Array
  readonly reader: MemoryReader
  /** Call it once, instead of `reader.end`. */
  end(): void
}

export class SharedCopies {
  readonly #copies = new Map<string, Copy>()

  /**
   * Returns a copy that equals `bytes`. If there is none yet, `keep` must return the bytes in memory that nobody will
   * change, and their size moves out of `memory`. The pool calls `close` if the client is too slow while others wait.
   */
  use(bytes: Uint8Array, keep: () => Uint8Array, memory: MemoryReservation, close: () => void): CopyInUse {
    const key = keyOf(bytes)
    const known = this.#copies.get(key)
    const isSame = known !== undefined && (known.bytes === bytes || Buffer.compare(known.bytes, bytes) === 0)
    const copy = isSame ? known : { bytes: keep(), memory: memory.split(bytes.length) }
    if (known === undefined) this.#copies.set(key, copy)
    const reader = copy.memory.lend(close)
    const end = (): void => {
      reader.end()
      if (copy.memory.readers!.size === 0 && this.#copies.get(key) === copy) this.#copies.delete(key)
    }
    return { bytes: copy.bytes, reader, end }
  }
}

function keyOf(bytes: Uint8Array): string {
  const [head, tail] = [bytes.subarray(0, SAMPLE_BYTES), bytes.subarray(-SAMPLE_BYTES)]
  return `${bytes.length} ${Bun.hash.crc32(head)} ${Bun.hash.crc32(tail)}`
}
