// Validates a batch against the consumer's schema. An invalid record is reported and skipped. It would otherwise stop
// every consumer that reaches it, even after a restart.

import { NaruError } from '../naru-error.ts'
import { type StandardSchema, validateValue } from '../schema.ts'
import type { ConsumedRecord } from './consumed-record.ts'
import type { RecordBatch } from './prefetch-buffer.ts'

/** Receives a record that does not match the schema, with its original value. */
export type InvalidRecordCallback = (error: NaruError, record: ConsumedRecord) => unknown

/** Returns a batch with only the valid records, whose values are replaced by the output of the schema. */
export async function validateBatch(
  batch: RecordBatch,
  schema: StandardSchema,
  onInvalid: InvalidRecordCallback = warnOfInvalidRecord,
  keepsTombstones = false,
): Promise<RecordBatch> {
  const records: ConsumedRecord[] = []
  for (const record of batch.records) {
    const pending = validateValue(schema, record.value)
    const validation = pending instanceof Promise ? await pending : pending
    if (!(validation instanceof NaruError)) records.push({ ...record, value: validation.value })
    else if (keepsTombstones && record.tombstone === true) records.push(record)
    else await onInvalid(validation, record)
  }
  return { ...batch, records }
}

function warnOfInvalidRecord({ message }: NaruError, { topic, partition, offset, tombstone }: ConsumedRecord): void {
  const remedy =
    tombstone === true
      ? 'It is a tombstone: make the schema optional to receive it.'
      : 'To stop instead, throw from onInvalid.'
  console.warn(`naru-client: skipped the record at ${topic}/${partition}/${offset}. ${message}. ${remedy}`)
}
