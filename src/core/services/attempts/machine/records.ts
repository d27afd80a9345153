// The records of `__attempts`. The key is `slot/<n>`, and the value is one batch of entries as JSON, or a tombstone.
// Slots are reused, so the number of keys, and with it the size of the compacted log, is bounded.

import { type Infer, schema } from '../../../foundation/base/index.ts'
import { parseStoredJson, type RecordCodec, UnreadableRecordError } from '../../../foundation/machine/index.ts'
import { ENTRY_BATCH_SCHEMA } from './entry-batch.ts'
import { isStreamName } from './stream.ts'

export const STREAM_BATCH_SCHEMA = { stream: isStreamName, ...ENTRY_BATCH_SCHEMA }
export type StreamBatch = Infer<typeof STREAM_BATCH_SCHEMA>

/** `id` increases with each batch of the partition. */
const STORED_BATCH_SCHEMA = { id: schema.isCount, ...STREAM_BATCH_SCHEMA }
export type StoredBatch = Infer<typeof STORED_BATCH_SCHEMA>

export interface AttemptRecord {
  readonly slot: number
  readonly batch: StoredBatch | null
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export const attemptRecordCodec: RecordCodec<AttemptRecord> = {
  encode: ({ slot, batch }) => ({
    key: encoder.encode(`slot/${slot}`),
    value: batch === null ? null : encoder.encode(JSON.stringify(batch)),
  }),

  decode({ key, value }) {
    const slot = /^slot\/(\d{1,9})$/.exec(key === null ? '' : decoder.decode(key))?.[1]
    if (slot === undefined) throw new UnreadableRecordError('the key contains no slot number')
    return { slot: Number(slot), batch: value === null ? null : parseStoredJson('slot', value, STORED_BATCH_SCHEMA) }
  },
}
