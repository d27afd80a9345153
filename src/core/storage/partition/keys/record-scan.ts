// Reads the batches of a log, including uncommitted ones, for a caller that needs their records.

import type { BorrowedLogReadResult, Log } from '../../log/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { batchBytesOf, inflateRecordsAsync, needsAsyncInflate } from '../../record/index.ts'
import { indexWorkOf } from './index-work.ts'

/** A read stops after this much work, because compressed batches can hold much data in few bytes. */
const WORK_PER_READ_MAX = 2_000

/**
 * Visits the batch at `at`, and returns false to end the read. `records` holds its records if they have already been
 * decompressed. `bytes` must not be retained.
 */
export type RecordBatchVisitor = (bytes: Uint8Array, at: number, records: Uint8Array | null) => boolean

/**
 * Visits at least the batch that contains `from`, if it is below `upTo`. Decompresses a large batch off the event
 * loop.
 */
export function readRecordBatches(
  log: Log,
  codec: Codec,
  { from, upTo, bytesMax }: { from: number; upTo: number; bytesMax: number },
  visit: RecordBatchVisitor,
  workOf: (bytes: Uint8Array, at: number) => number = indexWorkOf,
): BorrowedLogReadResult | Promise<BorrowedLogReadResult> {
  let large: Uint8Array | null = null
  const reading = log.readBorrowed(from, upTo, bytesMax, (bytes): undefined => {
    let work = 0
    for (let at = 0; at < bytes.length && work < WORK_PER_READ_MAX; at += batchBytesOf(bytes, at)) {
      if (needsAsyncInflate(bytes, at)) {
        if (at === 0) large = new Uint8Array(bytes.subarray(0, batchBytesOf(bytes, 0)))
        return
      }
      if (!visit(bytes, at, null)) return
      work += workOf(bytes, at)
    }
  })
  const finish = (read: BorrowedLogReadResult): BorrowedLogReadResult | Promise<BorrowedLogReadResult> => {
    const batch = large
    if (batch === null) return read
    return inflateRecordsAsync(batch, 0, codec).then((records) => {
      visit(batch, 0, records instanceof Uint8Array ? records : null)
      return read
    })
  }
  return reading instanceof Promise ? reading.then(finish) : finish(reading)
}
