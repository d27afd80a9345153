// Serializes queue records for clients. Each stored record is extended with its delivery state in the queue.

import type { LeasedPartitionRecords } from '../../../core/services/queues/index.ts'
import type { ResourceOwner } from '../holder.ts'
import type { ByteWriter } from '../json/byte-writer.ts'
import type { InflatedBatch, RecordsJsonWriter } from '../json/records-json-writer.ts'
import { formatLeaseToken, formatReceipt } from './receipt.ts'
import { hasOneLargeRecord, batchBytesOf } from '../../../core/storage/record/index.ts'

const ZERO = '0'.charCodeAt(0)
const encoder = new TextEncoder()

/**
 * The batches of one partition to serialize. `extraFieldsAt` returns the additional JSON fields of the record at an
 * offset, or null to omit that record. The result is valid only until the next call.
 */
export interface QueueOutputBatches {
  readonly partition: number
  readonly batches: readonly Uint8Array[]
  readonly extraFieldsAt: (offset: number) => Uint8Array | null
}

/** Returns the batch of a delivery that should be prepared with `RecordsJsonWriter.inflate`, if it has one. */
export function findLargeJob(parts: readonly Pick<QueueOutputBatches, 'batches'>[]): Uint8Array | undefined {
  for (const { batches } of parts)
    for (const batch of batches)
      if (hasOneLargeRecord(batch, 0) && batchBytesOf(batch, 0) === batch.length) return batch
  return undefined
}

/** Serializes the records of `parts` to `out` and returns the number of records written. */
export function writeQueueRecords(
  records: RecordsJsonWriter,
  out: ByteWriter,
  parts: readonly QueueOutputBatches[],
  form: 'records' | 'ndjson-records',
  {
    previewBytes = Infinity,
    prepared,
  }: { previewBytes?: number | undefined; prepared?: InflatedBatch | undefined } = {},
): number {
  let recordsBefore = 0
  for (const { partition, batches, extraFieldsAt } of parts) {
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
        previewBytes,
        inflatedBytesMax: Infinity,
        extraFields: extraFieldsAt,
        inflated: prepared?.batch === batch ? prepared : undefined,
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
export function toQueueOutputBatches(
  part: LeasedPartitionRecords,
  isDone: boolean,
  holder: ResourceOwner,
): QueueOutputBatches {
  const { partition, batches, leasedUntil, attempts, priority } = part
  const lastAttempts = new Set(isDone ? [] : part.lastAttempts)
  const redriven = part.redriven && new Map(part.redriven)
  const level = priority === undefined ? '' : `,"priority":${priority}`
  const lease = isDone ? '' : formatLeaseToken(part.lease, holder)
  // Most records differ from the previous one only in the offset in their receipt, which is then overwritten in place.
  let encoded: {
    fields: Uint8Array
    attempt: number
    isLast: boolean
    redrivenAt: number | undefined
    lastDigitAt: number
    from: number
    until: number
  } | null = null
  const extraFieldsAt = (offset: number): Uint8Array | null => {
    const attempt = attempts.get(offset)
    if (attempt === undefined) return null
    const isLast = lastAttempts.has(offset)
    const redrivenAt = redriven?.get(offset)
    if (
      encoded?.attempt !== attempt ||
      encoded.isLast !== isLast ||
      encoded.redrivenAt !== redrivenAt ||
      offset < encoded.from ||
      offset >= encoded.until
    ) {
      const receipt = `,"receipt":"${formatReceipt({ partition, offset, lease })}"`
      const members = isDone ? `,"attempt":${attempt}` : `${receipt},"attempt":${attempt},"leasedUntil":${leasedUntil}`
      const renewal = redrivenAt === undefined ? '' : `,"redrivenAt":${redrivenAt}`
      const digitCount = String(offset).length
      const lastDigitAt = receipt.indexOf('.') + digitCount
      encoded = {
        fields: encoder.encode(members + level + renewal + (isLast ? ',"isLastAttempt":true' : '')),
        attempt,
        isLast,
        redrivenAt,
        lastDigitAt,
        from: 10 ** (digitCount - 1),
        until: 10 ** digitCount,
      }
    } else if (!isDone) {
      for (let at = encoded.lastDigitAt, rest = offset; rest > 0; rest = Math.floor(rest / 10))
        encoded.fields[at--] = ZERO + (rest % 10)
    }
    return encoded.fields
  }
  return { partition, batches, extraFieldsAt }
}
