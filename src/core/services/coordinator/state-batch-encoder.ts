// Encodes state machine records into batches. All state logs of a broker share one encoder, because a batch is built
// and used synchronously.

import { assert, limits } from '../../foundation/base/index.ts'
import type { StoredRecord, ConsecutiveRecordsVisitor } from '../../foundation/machine/index.ts'
import type { Clock, Codec } from '../../foundation/ports/index.ts'
import { BatchBuilder, RecordAttribute, RecordFieldSpans } from '../../storage/record/index.ts'

const NO_BYTES = new Uint8Array(0)

export class StateBatchEncoder {
  readonly codec: Codec
  readonly #clock: Clock
  readonly #builder: BatchBuilder
  readonly #spans = new RecordFieldSpans()

  constructor(codec: Codec, clock: Clock) {
    this.codec = codec
    this.#clock = clock
    this.#builder = new BatchBuilder(codec, limits.LARGE_BATCH_BYTES_MAX)
  }

  /** Encodes all records of one decision as a single batch. The runtime limits their size, so they always fit. */
  encodeBatch(records: readonly StoredRecord[]): Uint8Array {
    const now = this.#clock.now()
    const add: ConsecutiveRecordsVisitor = (key, keyEnd, value, valueStart, valueEnd) =>
      this.#add(now, 0, key, keyEnd, value, valueStart, valueEnd)
    for (const { key, value, run, isBinary = false } of records) {
      const attributes = value === null ? RecordAttribute.tombstone : isBinary ? 0 : RecordAttribute.json
      if (run !== undefined) run.each(add)
      else this.#add(now, attributes, key, key?.length ?? 0, value ?? NO_BYTES, 0, value?.length ?? 0)
    }
    return this.#builder.finish()
  }

  #add(
    now: number,
    attributes: number,
    key: Uint8Array | null,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): void {
    const spans = this.#spans
    spans.attributes = attributes
    spans.key = key ?? NO_BYTES
    spans.keyStart = key === null ? -1 : 0
    spans.keyEnd = key === null ? -1 : keyEnd
    spans.value = value
    spans.valueStart = valueStart
    spans.valueEnd = valueEnd
    assert(this.#builder.add(spans, now), 'a decision fits one batch')
  }
}
