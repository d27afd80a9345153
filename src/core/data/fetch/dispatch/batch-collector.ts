// Gathers the batches of one read from the spans, in a buffer that all reads reuse.

import type { Codec } from '../../../foundation/ports/index.ts'
import { excerptBatch, lastOffsetOf, type LocatedBatch } from '../../../storage/record/index.ts'

const BUFFER_BYTES = 256 * 1024

export class BatchCollector {
  /** The offset after the last batch. */
  endOffset = 0
  readonly #codec: Codec
  readonly #buffer = new Uint8Array(BUFFER_BYTES)
  #length = 0
  #bytesMax = 0
  /** A first batch that exceeds the size of the read. */
  #oversized: Uint8Array | null = null

  constructor(codec: Codec) {
    this.#codec = codec
  }

  begin(bytesMax: number): void {
    this.#bytesMax = Math.min(bytesMax, BUFFER_BYTES)
    this.#length = 0
    this.#oversized = null
  }

  /** The batches, which are valid until the next `begin`. */
  get bytes(): Uint8Array {
    return this.#oversized ?? this.#buffer.subarray(0, this.#length)
  }

  /** Adds some records of a batch, or all if `ordinals` is null. Returns false if the read is full. */
  add(source: LocatedBatch, ordinals: readonly number[] | null): boolean {
    const batch = ordinals === null ? source.bytes : excerptBatch(source, ordinals, this.#codec, this.#allocate)
    const fits = this.#length + batch.length <= this.#bytesMax
    if (!fits && this.#length > 0) return false
    if (!fits) this.#oversized = batch
    else if (ordinals === null) this.#buffer.set(batch, this.#length)
    this.#length += batch.length
    this.endOffset = lastOffsetOf(batch, 0) + 1
    return fits
  }

  readonly #allocate = (bytes: number): Uint8Array => {
    const end = this.#length + bytes
    return end <= this.#bytesMax ? this.#buffer.subarray(this.#length, end) : new Uint8Array(bytes)
  }
}
