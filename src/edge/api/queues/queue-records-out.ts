// Records of queues as clients read them: stored batches, with what a queue knows of each record beside it.

import type { DeliveredPart } from '../../../core/queues/index.ts'
import type { Holder, ByteWriter, RecordsWriter } from '../../wire/index.ts'
import { leaseText, receiptText } from './receipt.ts'

const encoder = new TextEncoder()

/** Batches of one partition, and the members that a record of it has beside those that are stored; null: it is left out. */
export interface PartOut {
  readonly partition: number
  readonly batches: readonly Uint8Array[]
  readonly besides: (offset: number) => Uint8Array | null
}

/** Returns how many records there were. */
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

/** `isDone`: there is nothing to acknowledge. Otherwise `holder` alone may. */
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
