// Reads the records of a queue's unfinished jobs, whether or not the queue tracks them, within a limit on the reads.

import { limits } from '../../foundation/base/index.ts'
import type { FetchSessionDependencies, SkipHint } from '../../data/fetch/index.ts'
import { type RecordFieldSpans, RecordReader } from '../../storage/record/index.ts'
import { readRecordsFrom } from '../redelivery/index.ts'
import { jobStateOf } from './machine/state/job-state.ts'
import type { QueueState } from './machine/state/queue.ts'

const RECORDS_PER_READ = 2_000

interface ScanRange {
  readonly partition: number
  readonly from: number
  readonly until: number
  readonly readsMax: number
  /** Lets the log skip the batches that cannot have a wanted record. */
  readonly hint?: SkipHint | null
}

/** Visits jobs in the order of their offsets. A record is valid only during the call. Resolves to false if some were left out. */
export async function scanUnfinishedJobs(
  host: FetchSessionDependencies,
  queue: QueueState,
  { partition, from, until, readsMax, hint = null }: ScanRange,
  visit: (record: RecordFieldSpans) => void,
): Promise<boolean> {
  const route = host.route(queue.name.topicId)
  if (route?.has(partition) !== true || queue.record === null) return false
  const { tags } = queue.record.settings
  const bounds = { recordsMax: RECORDS_PER_READ, bytesMax: limits.FETCH_BYTES_DEFAULT, takesExpired: false }
  const wanted = { ...bounds, tags: tags.length === 0 ? null : new Set(tags), offsets: null, isKeyed: true }
  const reader = new RecordReader()
  for (let next = from, reads = 0; next < until; reads++) {
    if (reads === readsMax) return false
    if (reads > 0) await host.waiting.yieldToEventLoop()
    const slice = await readRecordsFrom(host, route, partition, next, wanted, until - 1, false, hint)
    if (slice === null) return false
    const keyHashes = new Map(slice.offsets.map((offset, i) => [offset, slice.keyHashes[i]]))
    for (const batch of slice.batches) {
      if (!reader.open(batch, 0, host.codec)) continue
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const { offset } = record
        const keyHash = keyHashes.get(offset)
        if (keyHash === undefined || offset >= until) continue
        if (jobStateOf(queue, { partition, offset }, keyHash) !== 'finished') visit(record)
      }
    }
    next = slice.nextOffset
  }
  return true
}
