// Serializes queue records for clients. Each stored record is extended with its delivery state in the queue.

import type { DeliveredPart } from '../../../core/queues/index.ts'
import type { Holder, ByteWriter, RecordsWriter } from '../../wire/index.ts'
import { leaseText, receiptText } from './receipt.ts'

const encoder = new TextEncoder()

/**
 * The batches of one partition to serialize. `besides` returns the additional JSON fields of the record at an offset,
 * or null to omit that record.
 */
export interface PartOut {
  readonly partition: number
  readonly batches: readonly Uint8Array[]
  readonly besides: (offset: number) => Uint8Array | null
}

/** Serializes the records of `parts` to `out` and returns the number of records written. */
export function writeParts(
  records: RecordsWriter,
  out: ByteWriter,
  parts: readonly PartOut[],
  form: 'records' | 'ndjson-records',
): number {
  let recordsBefore = 0
  for (const { partition, batches, besides } of parts) {
    for (const batch of batches) {
      const { recordCount } = records.write(out, batch, {
        form,
        topic: null,
        partition,
        fromOffset: 0,
        untilOffset: Infinity,
        recordsMax: Infinity,
        bytesMax: Infinity,
        recordsBefore,
        wantedTags: null,
        inflatedBytesMax: Infinity,
        besides,
      })
      recordsBefore += recordCount
    }
  }
  return recordsBefore
}

/**
 * Prepares delivered records for serialization. If `isDone` is true, they are already acknowledged and have no receipt.
 * Otherwise each has a receipt that only `holder` can use.
 */
export function deliveredOut(part: DeliveredPart, isDone: boolean, holder: Holder): PartOut {
  const { partition, batches, leasedUntil, attempts } = part
  const lease = isDone ? '' : leaseText(part.lease, holder)
  const besides = (offset: number): Uint8Array | null => {
    const attempt = attempts.get(offset)
    if (attempt === undefined) return null
    const receipt = `,"receipt":"${receiptText({ partition, offset, lease })}"`
    const members = isDone ? `,"attempt":${attempt}` : `${receipt},"attempt":${attempt},"leasedUntil":${leasedUntil}`
    return encoder.encode(members)
  }
  return { partition, batches, besides }
}
