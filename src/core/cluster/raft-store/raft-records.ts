// Converts state machine records to and from the values of an ordinary batch, so that the usual checks and tools work
// on the metadata log.

import { assert } from '../../foundation/base/index.ts'
import type { StoredRecord } from '../../foundation/machine/index.ts'
import {
  type BatchBuilder,
  RecordAttribute,
  RecordFieldSpans,
  writeLeaderAssignedFields,
} from '../../storage/record/index.ts'

/** The header fields that the leader assigns to a batch. */
export interface RaftBatchHeader {
  readonly index: number
  readonly term: number
  readonly nowMs: number
}

/**
 * Encodes records as one batch. The records must fit in one batch, which is always true for the records of a single
 * decision.
 */
export function encodeRecordsBatch(
  records: readonly StoredRecord[],
  builder: BatchBuilder,
  { index, term, nowMs }: RaftBatchHeader,
): Uint8Array {
  const spans = new RecordFieldSpans()
  spans.attributes = RecordAttribute.json
  for (const { key, value } of records) {
    assert(key === null && value !== null, 'what a snapshot stands for needs no keys')
    spans.value = value
    spans.valueStart = 0
    spans.valueEnd = value.length
    assert(builder.add(spans, nowMs), 'a decision fits one batch')
  }
  const batch = builder.finish()
  writeLeaderAssignedFields(batch, 0, index, nowMs, term)
  return batch
}

/** Copies a record's value, because the reader reuses its buffer. */
export function copyStoredRecord({ value, valueStart, valueEnd }: RecordFieldSpans): StoredRecord {
  return { key: null, value: value.slice(valueStart, valueEnd) }
}
