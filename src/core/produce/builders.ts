// A pool of reusable batch builders. Only a few large builders are retained, so that large requests do not pin memory.

import type { Codec } from '../ports/index.ts'
import { BatchBuilder } from '../record/index.ts'

const KEPT = 64
const LARGE_KEPT = 8
const BYTES_SMALL = 128 * 1024

export class Builders {
  readonly #codec: Codec
  readonly #idle: BatchBuilder[] = []

  constructor(codec: Codec) {
    this.#codec = codec
  }

  /**
   * Takes a builder from the pool or creates one. `headers` are the headers shared by all records (see `BatchBuilder`).
   */
  take(headers: Uint8Array | null = null): BatchBuilder {
    const builder = this.#idle.pop() ?? new BatchBuilder(this.#codec)
    builder.headers = headers
    return builder
  }

  give(builder: BatchBuilder): void {
    const isSmall = builder.capacityBytes <= BYTES_SMALL
    if (this.#idle.length < (isSmall ? KEPT : LARGE_KEPT)) this.#idle.push(builder)
  }
}
