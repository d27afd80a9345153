// Keeps a restored job from running if it has completed or was cancelled after the point. The results topic outlives the
// job's topic, and a lookup reports such a job as finished, so the queue settles it instead of delivering it.

import { jobResultKey } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import type { TopicImage } from '../../../cluster/metadata/index.ts'
import { appendedAtOf, leaderEpochOf, RecordReader } from '../../../storage/record/index.ts'
import type { KeyService } from '../../keys/index.ts'
import { isFinalResultOf, resultScopeOf } from '../ids/job-facts.ts'
import { type DelayedOrigin, identifyJob, readDelayedOrigin } from '../job-identity.ts'
import type { DeliveryReceipt } from '../machine/commands.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { QueueOperations } from '../queue-operations.ts'
import type { LeasedPartitionRecords } from '../requests.ts'
import { decodeJobResult } from '../results/job-result-record.ts'

interface RestoredJobContext {
  readonly fetchPath: FetchSessionDependencies
  readonly keys: Pick<KeyService, 'read'>
}

interface RestoredJob extends DeliveryReceipt {
  readonly key: Uint8Array
  readonly appendedAt: number
  readonly origin: DelayedOrigin | undefined
}

const CONCURRENT_READS_MAX = 100
const encoder = new TextEncoder()

/** Lists the leased jobs that may have been sent before their topic was restored. Only those cost a read of their result. */
export function listRestoredJobs(
  { fetchPath: { codec } }: RestoredJobContext,
  { id, name, restoredEpoch }: TopicImage,
  queue: QueueState,
  parts: readonly LeasedPartitionRecords[],
): RestoredJob[] {
  if (restoredEpoch === undefined || (queue.record?.settings.results ?? null) === null) return []
  const jobs: RestoredJob[] = []
  const reader = new RecordReader()
  for (const { partition, lease, attempts, batches } of parts) {
    for (const batch of batches) {
      if (!reader.open(batch, 0, codec)) continue
      const isRestored = leaderEpochOf(batch, 0) < restoredEpoch
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const { offset } = record
        if (!attempts.has(offset)) continue
        // A restored delayed job gets a new epoch.
        const origin = readDelayedOrigin(codec, record)
        if (!isRestored && origin === undefined) continue
        const appendedAt = appendedAtOf(batch, 0)
        const job = identifyJob(codec, id, partition, record, appendedAt)
        jobs.push({
          partition,
          offset,
          lease,
          appendedAt,
          origin,
          key: encoder.encode(jobResultKey(name, queue.name.queue, job)),
        })
      }
    }
  }
  return jobs
}

/** Settles those of the jobs that have finished, and resolves to the rest of the leases. Null if that must be retried. */
export async function settleFinishedJobs(
  { keys, fetchPath }: RestoredJobContext,
  coordinator: QueueOperations,
  image: TopicImage,
  queue: QueueState,
  parts: readonly LeasedPartitionRecords[],
  jobs: readonly RestoredJob[],
): Promise<LeasedPartitionRecords[] | null> {
  const topic = queue.record!.settings.results!
  const scope = resultScopeOf(image, queue.name.queue)
  const finished: DeliveryReceipt[] = []
  for (let at = 0; at < jobs.length; at += CONCURRENT_READS_MAX) {
    if (at > 0) await fetchPath.waiting.yieldToEventLoop()
    const page = jobs.slice(at, at + CONCURRENT_READS_MAX)
    const cancelling: Promise<{ readonly kind: string }>[] = []
    const reads = await Promise.all(page.map(({ key }) => keys.read({ topic, key })))
    if (reads.some(({ kind }) => kind !== 'found' && kind !== 'absent' && kind !== 'unknown-topic')) return null
    for (const [i, read] of reads.entries()) {
      const { partition, offset, lease } = page[i]
      const result = read.kind === 'found' ? decodeJobResult(read.batch, fetchPath.codec) : null
      if (result === null || !isFinalResultOf(result, page[i], scope)) continue
      finished.push({ partition, offset, lease })
      if (result.isFailure)
        cancelling.push(coordinator.submit({ kind: 'cancel', ...queue.name, partition, offset, keyHash: null }))
    }
    if ((await Promise.all(cancelling)).some(({ kind }) => kind !== 'cancelled')) return null
  }
  // The acknowledgement also ends the lease that a cancelled job keeps if it limits its key.
  for (let at = 0; at < finished.length;) {
    const settling = { timer: '', receipts: finished.slice(at), settlement: { kind: 'ack' } } as const
    const reply = await coordinator.submit({ kind: 'settle', ...queue.name, ...settling, areResultsStored: true })
    if (reply.kind !== 'settled') return null
    at += reply.count
  }
  const settled = new Set(finished.map(({ partition, offset }) => `${partition}/${offset}`))
  return parts.flatMap((part) => {
    const isLeft = (offset: number): boolean => !settled.has(`${part.partition}/${offset}`)
    const attempts = new Map(part.attempts.entries().filter(([offset]) => isLeft(offset)))
    return attempts.size === 0 ? [] : { ...part, attempts, lastAttempts: part.lastAttempts?.filter(isLeft) }
  })
}
