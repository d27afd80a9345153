// Copies single records out of stored batches.

import type { Codec } from '../../foundation/ports/index.ts'
import {
  appendedAtOf,
  BatchBuilder,
  leaderEpochOf,
  RecordAttribute,
  RecordFieldSpans,
  RecordReader,
  ttlMsOf,
  writeLeaderAssignedFields,
} from '../../storage/record/index.ts'

export class RecordExtractor {
  readonly reader = new RecordReader()
  readonly #builder: BatchBuilder
  readonly #copy = new RecordFieldSpans()

  constructor(readonly codec: Codec) {
    this.#builder = new BatchBuilder(codec)
  }

  /**
   * Returns a stored batch that holds only `record`, with its original offset, append time and leader epoch. `record`
   * is the latest result of `reader`, which is reading the batch at `at`.
   */
  copy(bytes: Uint8Array, at: number, record: RecordFieldSpans, withValue: boolean): Uint8Array {
    const copy = this.#copy
    copy.clear()
    copy.key = record.key
    copy.keyStart = record.keyStart
    copy.keyEnd = record.keyEnd
    copy.timestamp = record.timestamp
    copy.attributes = withValue ? record.attributes : record.attributes & RecordAttribute.tombstone
    if (withValue) {
      copy.value = record.value
      copy.valueStart = record.valueStart
      copy.valueEnd = record.valueEnd
      copy.headers = record.headers
      copy.headersStart = record.headersStart
      copy.headersEnd = record.headersEnd
      copy.headerCount = record.headerCount
      copy.tags = this.reader.tags?.tagsOf(this.reader.ordinal) ?? copy.tags
      copy.ttlMs = ttlMsOf(bytes, at)
    }
    this.#builder.add(copy, 0)
    const batch = this.#builder.finish()
    writeLeaderAssignedFields(batch, 0, record.offset, appendedAtOf(bytes, at), leaderEpochOf(bytes, at))
    return batch
  }
}

export function hasKey({ key, keyStart, keyEnd }: RecordFieldSpans, wanted: Uint8Array): boolean {
  if (keyStart < 0 || keyEnd - keyStart !== wanted.length) return false
  for (let i = wanted.length - 1; i >= 0; i--) if (wanted[i] !== key[keyStart + i]) return false
  return true
}
