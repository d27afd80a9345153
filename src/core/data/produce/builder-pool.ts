// A pool of reusable batch builders. Only a few large builders are retained, so that large requests do not pin memory.

import type { Codec } from '../../foundation/ports/index.ts'
import { BatchBuilder } from '../../storage/record/index.ts'

const IDLE_BUILDERS_MAX = 64
const IDLE_LARGE_BUILDERS_MAX = 8
const SMALL_BUILDER_BYTES_MAX = 128 * 1024

export class BatchBuilderPool {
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

  release(builder: BatchBuilder): void {
    const isSmall = builder.capacityBytes <= SMALL_BUILDER_BYTES_MAX
    if (this.#idle.length < (isSmall ? IDLE_BUILDERS_MAX : IDLE_LARGE_BUILDERS_MAX)) this.#idle.push(builder)
  }
}
