// Finds the waiting jobs that a running job of a merging queue will cover, so that their callers can follow its progress.

import { skipHintOf } from '../../../data/fetch/index.ts'
import { scanUnfinishedJobs } from '../unfinished-job-scanner.ts'
import { jobStateOf } from '../machine/state/job-state.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { isReturning } from '../machine/stored/unacknowledged-record.ts'
import type { RecordLocation } from '../requests.ts'
import type { MergeMark } from '../scheduling/merge-marks.ts'
import { type JobKey, type JobKeyContext, readJobKeys } from './job-keys.ts'
import { readRecordsAtOffsets } from '../../redelivery/index.ts'
import { limits } from '../../../foundation/base/index.ts'
import { RecordReader } from '../../../storage/record/index.ts'

/** Each report is written once more for each of these jobs. */
const COVERED_JOBS_MAX = 16
const READS_PER_PARTITION = 16
const decoder = new TextDecoder()

export interface CoveredJob extends RecordLocation {
  /** It has only the tags that the run has too, so that no ticket gains access to the reports of another. */
  readonly job: JobKey
  readonly queueKeyHash: number
}

/** Returns the newest of the covered jobs that a limited search finds, because their callers are the likeliest to wait. */
export async function findCoveredJobs(
  context: JobKeyContext,
  queue: QueueState,
  { run, keyHash, readable }: MergeMark,
): Promise<CoveredJob[]> {
  const key = await readKeyAt(context, queue, run)
  if (key === null) return []
  const hint = skipHintOf({ keys: new Set([decoder.decode(key)]), tags: null })
  const found: RecordLocation[] = []
  for (const [partition, { end: until }] of readable.partitions) {
    if (queue.levels === 1 && partition !== run.partition) continue
    const { nextOffset, deferred = [] } = queue.partitions.get(partition) ?? {}
    const from = Math.min(
      queue.keys.laneOf(keyHash, partition)?.fresh.at(0) ?? Infinity,
      deferred.find((one) => one.keyHash === keyHash)?.offset ?? Infinity,
      nextOffset ?? 0,
    )
    const range = { partition, from, until, readsMax: READS_PER_PARTITION, hint }
    await scanUnfinishedJobs(context.fetchPath, queue, range, ({ offset, key: bytes, keyStart, keyEnd }) => {
      const hasKey =
        keyStart >= 0 && keyEnd - keyStart === key.length && key.every((byte, i) => byte === bytes[keyStart + i])
      if (hasKey && isUndelivered(queue, { partition, offset }, keyHash)) found.push({ partition, offset })
    })
  }
  const newest = takeNewest(found)
  const [own, ...jobs] = (newest.length > 0 && (await readJobKeys(context, queue, [run, ...newest], true))) || []
  if (!own) return []
  // A job that has the id of the run, or of a newer job, shares its record.
  const ids = new Set([decoder.decode(own.key)])
  return jobs.flatMap((job, i) => {
    if (job === null || ids.has(decoder.decode(job.key))) return []
    ids.add(decoder.decode(job.key))
    const tags = job.tags.filter((tag) => own.tags.includes(tag))
    return { ...newest[i], job: { ...job, tags }, queueKeyHash: keyHash }
  })
}

/** Whether a job waits for its first delivery. */
export function isUndelivered(queue: QueueState, job: RecordLocation, keyHash: number): boolean {
  const tracked = queue.partitions.get(job.partition)?.at(job.offset)
  return jobStateOf(queue, job, keyHash) === 'waiting' && (tracked === undefined || !isReturning(tracked))
}

/** The partitions take turns, each from its highest offset. */
function takeNewest(jobs: readonly RecordLocation[]): RecordLocation[] {
  const lines = [...Map.groupBy(jobs, ({ partition }) => partition).values()]
  const turns = Array.from({ length: COVERED_JOBS_MAX }, (_, i) => lines.flatMap((line) => line.at(-1 - i) ?? []))
  return turns.flat().slice(0, COVERED_JOBS_MAX)
}

async function readKeyAt(
  { fetchPath, codec }: JobKeyContext,
  queue: QueueState,
  { partition, offset }: RecordLocation,
): Promise<Uint8Array | null> {
  const route = fetchPath.route(queue.name.topicId)
  const bounds = { recordsMax: 1, bytesMax: limits.BATCH_BYTES_MAX, takesExpired: true }
  const slice = route?.has(partition) ? await readRecordsAtOffsets(fetchPath, route, partition, [offset], bounds) : null
  const batch = slice?.batches.at(0)
  const reader = new RecordReader()
  const record = batch !== undefined && reader.open(batch, 0, codec) ? reader.next() : null
  return record?.offset === offset ? Uint8Array.from(record.key.subarray(record.keyStart, record.keyEnd)) : null
}
