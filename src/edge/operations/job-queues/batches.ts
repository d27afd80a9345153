// Adds a batch to a queue with one name. It claims the ids of all its jobs under the rule for single jobs, and stores
// them in one transaction. The final job comes first, so that it does not wait behind its batch at the deadline.

import { resolveTopicConfig } from '../../../core/cluster/metadata/index.ts'
import {
  ADDED_BY_HEADER,
  batchJobIdOf,
  isValidJobId,
  JOB_AFTER_HEADER,
  JOB_ID_HEADER,
  type JobBatch,
  limits,
} from '../../../core/foundation/base/index.ts'
import {
  batchKeyHashOf,
  type BatchReceipt,
  CONTENT_MARK_PREFIX,
  marksOf,
  type ResolvedJob,
} from '../../../core/services/queues/index.ts'
import { DeferredTransactionHandle, runSingleRequestTransaction } from '../../../core/services/transactions/index.ts'
import { RecordFieldSpans, setRecordHeaders } from '../../../core/storage/record/index.ts'
import {
  bodyErrorToProblem,
  Problem,
  queueRefusalToProblem,
  type RecordSink,
  refusalToProblem,
} from '../../wire/index.ts'
import type { Broker } from '../broker.ts'
import type { Intake } from '../intake/intake.ts'
import { transactionProblemOf } from '../transaction-problem.ts'
import { type AddedJob, type AddTarget, type BodyReader, describeEarlier, type JobList, resolveIds } from './adding.ts'
import { decideClaim, takeIdTurn } from './job-ids.ts'

type BatchTarget = AddTarget & { readonly deadlineMs: number; readonly acceptsFailures: boolean }

const TIMEOUT_MS = 15_000

/** Stores a batch if all its ids are free. Returns the outcome of its final job, and then those of the others. */
export async function storeBatch(
  broker: Broker,
  intake: Intake,
  target: BatchTarget,
  list: JobList,
  read: BodyReader,
): Promise<AddedJob[] | Problem> {
  const batch = describeBatch(broker, target, list)
  if (batch instanceof Problem) return batch
  const [{ mark, origin }] = list.jobs
  const ids = list.jobs.map(({ id }) => id)
  const content = contentMarkOf(broker, read)
  using _ = await takeIdTurn(broker, batch.queue, ids)
  const lookUp = async (): Promise<AddedJob[] | Problem | null> => {
    const wanted = [batchJobIdOf(batch, batch.count), ...ids]
    const jobs: ResolvedJob[] = []
    while (jobs.length < wanted.length) {
      const part = wanted.slice(jobs.length, jobs.length + limits.JOBS_PER_ADD_MAX)
      const resolved = await resolveIds(broker, batch.queue, part, false)
      if (resolved instanceof Problem) return resolved
      jobs.push(...resolved.jobs)
    }
    return describeRepeat(jobs.slice(1), jobs[0], { mark, content, isOwn: origin === 'own' })
  }
  const earlier = await lookUp()
  if (earlier !== null) return earlier
  const addedBy = mark === null ? content : `${content} ${mark}`
  const queue = await broker.queues.recordOf({ topic: batch.topic, queue: batch.queue })
  if (queue.kind !== 'queue') return queueRefusalToProblem(queue, batch.topic)
  const keyHash = batchKeyHashOf(broker.codec, queue, batch.id)
  const isStored = await commitBatch(broker, intake, target, batch, addedBy, read, keyHash)
  if (isStored instanceof Problem) return isStored
  if (isStored) return ids.map((id) => ({ id, state: 'waiting', attempts: 0, duplicate: false }))
  // An earlier transaction has overtaken the lookup, or its jobs have left no trace.
  const late = await lookUp()
  if (late instanceof Problem) return late.with({}, 'unknown')
  return late ?? ids.map((id) => describeEarlier({ id, state: 'removed', reason: 'unknown' }, 'conflict', false))
}

function describeBatch(broker: Broker, target: BatchTarget, { jobs }: JobList): JobBatch | Problem {
  const { request, settings, deadlineMs } = target
  const [{ topic }, { results }, count] = [request, settings, jobs.length - 1]
  if (count < 0) return Problem.at('/records', 'must begin with the final job of the batch')
  const [{ id }] = jobs
  if (!isValidJobId(batchJobIdOf({ id }, count)))
    return new Problem(
      'invalid',
      `The ids of a batch's jobs can have ${limits.JOB_ID_CHARS_MAX} characters. Shorten its id.`,
    )
  if (target.reusesIds || jobs.some(({ delay }) => delay !== null))
    return new Problem('invalid', 'The jobs of a batch can neither be delayed nor have "reuseId"')
  if (results === null)
    return new Problem(
      'queue-differs',
      `A batch needs results, but the queue "${topic}" stores none. Set its "results".`,
    )
  const { cleanup, retentionMs } = resolveTopicConfig(
    broker.image.topicNamed(results)?.config ?? {},
    broker.topicDefaults.config,
  ).config
  if (deadlineMs <= 0 || (cleanup !== 'compact' && retentionMs !== -1 && deadlineMs >= retentionMs))
    return new Problem(
      'invalid',
      `The deadline of the batch (${deadlineMs} ms) must be above 0, and shorter than the retention of its results ` +
        `(${retentionMs} ms). Change the deadline, or raise "retentionMs".`,
    )
  return { topic, queue: topic, results, id, count, deadlineMs, ...(!target.acceptsFailures && { needsSuccess: true }) }
}

/** Returns a digest of the keys and values of a batch. */
function contentMarkOf({ codec }: Broker, read: BodyReader): string {
  let digest = 0n
  const add = ({ key, keyStart, keyEnd, value, valueStart, valueEnd }: RecordFieldSpans): void => {
    if (keyStart >= 0) digest = codec.xxHash64(key.subarray(keyStart, keyEnd), digest ^ 1n)
    digest = codec.xxHash64(value.subarray(valueStart, valueEnd), digest)
  }
  read({ add, addDelayed: add })
  return CONTENT_MARK_PREFIX + digest.toString(36)
}

/** Returns null if every id is free. `next` has the id that one more job would get. */
function describeRepeat(
  jobs: readonly ResolvedJob[],
  next: ResolvedJob,
  { mark, content, isOwn }: { mark: string | null; content: string; isOwn: boolean },
): AddedJob[] | null {
  const taken = jobs.find(({ job }) => job !== null)
  if (taken === undefined) return null
  const [final] = jobs
  const marks = marksOf(final)
  // A batch that a producer has sent has no marks, and only its size can be compared.
  const isSame = marks.includes(content) || (marks.length === 0 && next.job === null && jobs.every(({ job }) => job))
  const isRetry = mark !== null && marks.includes(mark)
  const claim = final.job && decideClaim(final.job, { isOwn, isRetry, mayMove: false, reusesId: false })
  const added = jobs.map(({ id, job }) => ({
    ...describeEarlier(job ?? { id, state: 'removed', reason: 'unknown' }, 'repeat'),
    duplicate: isSame && claim === 'duplicate',
  }))
  if (claim === 'conflict') added[0] = describeEarlier(final.job!, claim, false)
  else if (claim !== 'repeat' && !added[0].duplicate)
    added[0] = {
      ...added[0],
      conflict: `The id "${taken.id}" belongs to another job, or to a batch with other jobs. Use a new id.`,
    }
  return added
}

/** Resolves to false if the key of the transaction shows that a batch with this id has already been stored. */
async function commitBatch(
  broker: Broker,
  intake: Intake,
  target: BatchTarget,
  batch: JobBatch,
  addedBy: string,
  read: BodyReader,
  keyHash: string | null,
): Promise<boolean | Problem> {
  const transaction = new DeferredTransactionHandle()
  const request = { ...target.request, transaction, timeoutMs: TIMEOUT_MS }
  const filled = await intake.fill(broker, request, (sink) => read(nameJobs(batch, addedBy, sink)))
  if (filled instanceof Problem) return filled
  if ('code' in filled) return bodyErrorToProblem(filled)
  const { session } = filled
  if (session.refusal !== null) {
    session.abandon()
    return refusalToProblem(session.refusal)
  }
  const outcome = await runSingleRequestTransaction<Problem>(broker.transactions, {
    transaction,
    timeoutMs: TIMEOUT_MS,
    offsets: null,
    sessions: [session],
    request: keyHash === null ? null : { keyHash, digest: '' },
    resultOf([{ partitions }]) {
      const [{ partition, baseOffset: offset, lastOffset, appendedAt }] = partitions
      const isContiguous = partitions.length === 1 && lastOffset - offset === batch.count
      return JSON.stringify({
        count: batch.count,
        addedBy,
        partition,
        offset,
        isContiguous,
        appendedAt,
      } satisfies BatchReceipt)
    },
  })
  if (outcome.kind === 'committed') return !outcome.isRepeat
  // An accepted data loss has taken the earlier batch, so its ids are free although its key is not.
  if (!(outcome.refusal instanceof Problem) && outcome.refusal.kind === 'request-lost')
    return commitBatch(broker, intake, target, batch, addedBy, read, null)
  return transactionProblemOf(broker, outcome)
}

/** Returns a sink that gives each record its id, and the first one the headers of a final job. */
function nameJobs(batch: JobBatch, addedBy: string, sink: RecordSink): RecordSink {
  const copy = new RecordFieldSpans()
  let index = -1
  const add = (record: RecordFieldSpans): void => {
    const isFinal = index < 0
    setRecordHeaders(Object.assign(copy, record), [
      [JOB_ID_HEADER, isFinal ? batch.id : batchJobIdOf(batch, index)],
      [ADDED_BY_HEADER, isFinal ? addedBy : null],
      [JOB_AFTER_HEADER, isFinal ? JSON.stringify(batch) : null],
    ])
    index++
    sink.add(copy, copy.value, copy.valueStart, copy.valueEnd)
  }
  return { add, addDelayed: add }
}
