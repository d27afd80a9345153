// Copies dead records to their queue's dead-letter topic exactly once. The idempotency key consists of the queue, the
// partition and the stored name of a group of dead records. The records of a group are copied together, and the
// queue then stores that they were copied. If the queue has a results topic, their failures are stored there first.

import { Backoff, isBugInjected, SQS_ID_HEADER, JOB_OPTION_HEADERS } from '../../../foundation/base/index.ts'
import type { Clock, EventLogger } from '../../../foundation/ports/index.ts'
import { readRecordHeader, type RecordFieldSpans } from '../../../storage/record/index.ts'
import type { DeadLetterRecordSet, QueueState } from '../machine/state/queue.ts'
import type { QueueId } from '../machine/commands.ts'
import { DeadRecordGrouper, type DeadRecordGrouperContext } from './dead-record-grouper.ts'
import type { JobResultWriter } from '../results/job-result-writer.ts'
import { sqsMessageIdOf } from '../sqs-message-id.ts'
import { type RecordCopyHeaders, RecordCopier, type RecordCopierContext } from '../../redelivery/index.ts'
import type { QueueOperations } from '../queue-operations.ts'
import { fetchAbsence } from '../delivery/absence.ts'

export interface DeadLetterWriterContext extends RecordCopierContext, DeadRecordGrouperContext {
  readonly clock: Clock
  readonly events: EventLogger
}

/** Maximum number of groups of dead records that are copied concurrently. */
const CONCURRENT_COPIES_MAX = 16
/** A decision has limited room, and the copy of each record that does not fit in it is attempted again. */
const RECEIPTS_PER_COMMAND = 400
/**
 * Initial backoff after a failed copy. It is short, because the cause may only be that the dead-letter topic does not
 * exist yet. The backoff then doubles with each failure.
 */
const BACKOFF_MS_MIN = 10
const BACKOFF_MS_MAX = 1_000

export class DeadLetterWriter {
  readonly #coordinator: QueueOperations
  readonly #context: DeadLetterWriterContext
  readonly #copier: RecordCopier
  readonly #grouper: DeadRecordGrouper
  readonly #results: JobResultWriter
  /**
   * Queues whose dead records are being copied. The value is true if more records became dead after the copy started.
   */
  readonly #copying = new Map<string, boolean>()

  constructor(coordinator: QueueOperations, context: DeadLetterWriterContext, results: JobResultWriter) {
    this.#results = results
    this.#coordinator = coordinator
    this.#context = context
    this.#grouper = new DeadRecordGrouper(coordinator, context)
    this.#copier = new RecordCopier(context)
  }

  /** Starts copying a queue's dead records. Called when records of the queue have been marked as dead. */
  copy(key: string, name: QueueId): void {
    const isCopying = this.#copying.has(key)
    this.#copying.set(key, isCopying)
    if (isCopying) return
    void this.#copyAll(name)
      .catch((error: unknown) => this.#context.events.error('dead-letters-failed', { queue: key, why: String(error) }))
      .finally(() => {
        const needsAnotherPass = this.#copying.get(key) === true
        this.#copying.delete(key)
        if (needsAnotherPass) this.copy(key, name)
      })
  }

  async #copyAll(name: QueueId): Promise<void> {
    const backoff = new Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
    for (;;) {
      const queue = this.#coordinator.queue(name)
      const topic = queue?.record?.settings.deadLetter ?? null
      if (queue === null || (topic ?? queue.record?.settings.results ?? null) === null) return
      const deaths = queue.deaths(CONCURRENT_COPIES_MAX)
      if (deaths.length === 0 && !queue.hasUngrouped) return
      const isCopied = deaths.length > 0 && (await this.#copySome(queue, topic, deaths))
      const isGrouped =
        deaths.length < CONCURRENT_COPIES_MAX && queue.hasUngrouped && (await this.#grouper.group(queue))
      if (isCopied || isGrouped) backoff.reset()
      else await this.#context.timers.sleep(backoff.nextDelayMs())
    }
  }

  /** Copies the given dead records. Resolves to false if some must be retried later. */
  async #copySome(queue: QueueState, topic: string | null, deaths: readonly DeadLetterRecordSet[]): Promise<boolean> {
    const { name } = queue
    // Use `describe` as a read barrier, because the change that marked the records as dead may be uncommitted and could
    // be rolled back. If the command fails, retry later: a briefly disconnected broker rejects it but may remain the
    // coordinator.
    const barrier = await this.#coordinator.submit({ kind: 'describe', ...name })
    if (barrier.kind !== 'described') return false
    const results = queue.record?.settings.results ?? null
    if (results !== null && !(await this.#results.storeFailures(queue, results, deaths))) return false
    const copied =
      topic === null
        ? deaths.map(({ records }): CopyOutcome => ({ copied: [], refused: [...records.keys()], gone: [] }))
        : await Promise.all(deaths.map((death) => this.#copyOne(queue, topic, death)))
    for (const kind of ['copied', 'refused'] as const) {
      const receipts = deaths.flatMap(({ partition, lease }, i) =>
        copied[i][kind].map((offset) => ({ partition, offset, lease })),
      )
      const wereCopied = kind === 'copied'
      for (let at = 0; at < receipts.length; at += RECEIPTS_PER_COMMAND) {
        const some = receipts.slice(at, at + RECEIPTS_PER_COMMAND)
        const noted = await this.#coordinator.submit({ kind: 'dead-copied', ...name, receipts: some, wereCopied })
        // If the disk is full, the command fails immediately, so retrying without a backoff would block the event loop.
        if (noted.kind !== 'copies-kept') return false
      }
    }
    for (const [i, { partition, lease }] of deaths.entries()) {
      if (copied[i].gone.length === 0) continue
      const receipts = copied[i].gone.map((offset) => ({ partition, offset, lease }))
      const absence = await fetchAbsence(this.#context.fetchPath, name.topicId, partition)
      const noted = await this.#coordinator.submit({
        kind: 'dead-copied',
        ...name,
        receipts,
        wereCopied: false,
        absence,
      })
      if (noted.kind !== 'copies-kept') return false
    }
    return !copied.includes(RETRY_LATER)
  }

  async #copyOne(queue: QueueState, topic: string, death: DeadLetterRecordSet): Promise<CopyOutcome> {
    const { topicId, queue: name } = queue.name
    const { partition, records } = death
    const route = this.#context.fetchPath.route(topicId)
    if (route === null) return RETRY_LATER
    const keySuffix = NARU_INJECT_BUGS && isBugInjected('copy-without-key') ? `/${this.#context.timers.nowMs()}` : ''
    const nowMs = this.#context.clock.now()
    const offsets = [...records.keys()]
    const result = await this.#copier.copy({
      topicId,
      partition,
      offsets,
      isKept: true,
      key: `dead/${topicId}/${name}/${partition}/${death.name}${keySuffix}`,
      copyOf: (record, appendedAt) => {
        const { offset } = record
        const { attempts, reason } = records.get(offset)!
        const position = { topic: route.topic.name, partition, offset, queue: name }
        const headers = [...headersOf(position, attempts, reason, nowMs), ...renameJobLimits(record)]
        if (route.topic.sqs === undefined) return { topic, headers }
        // The copy has another position, so store the id if it is derived from the position.
        const id = sqsMessageIdOf(this.#context.codec, topicId, partition, record, appendedAt)
        return { topic, headers: [...headers, [SQS_ID_HEADER, id]] }
      },
    })
    if (result.kind === 'later') return RETRY_LATER
    const gone = new Set(result.kind === 'gone' ? offsets : result.gone)
    const count = gone.size
    if (count > 0) {
      this.#context.events.warn('dead-letter-gone', { topic: route.topic.name, partition, offset: offsets[0], count })
    }
    const refused = new Set<number>()
    for (const { offset, refusal } of result.kind === 'gone' ? [] : result.refused) {
      this.#context.events.warn('dead-letter-refused', { topic, partition, offset, why: refusal.kind })
      refused.add(offset)
    }
    return {
      copied: offsets.filter((offset) => !refused.has(offset) && !gone.has(offset)),
      refused: [...refused],
      gone: [...gone],
    }
  }
}

/** The offsets that were copied, that the dead-letter topic rejected permanently, and whose records no longer exist. */
interface CopyOutcome {
  readonly copied: readonly number[]
  readonly refused: readonly number[]
  readonly gone: readonly number[]
}

const RETRY_LATER: CopyOutcome = { copied: [], refused: [], gone: [] }

interface DeadRecordOrigin {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly queue: string
}

function headersOf(
  { topic, partition, offset, queue }: DeadRecordOrigin,
  attempts: number,
  reason: string | null,
  now: number,
): RecordCopyHeaders {
  return [
    ['naru-dead-topic', topic],
    ['naru-dead-partition', String(partition)],
    ['naru-dead-offset', String(offset)],
    ['naru-dead-queue', queue],
    ['naru-dead-attempts', String(attempts)],
    ['naru-dead-at', String(now)],
    // Null removes the reason that an earlier dead-letter copy carried.
    ['naru-dead-reason', reason],
  ]
}

/** The job's limits must not apply to the queue that handles its death, but whoever sends the job again needs them. */
function renameJobLimits(record: RecordFieldSpans): RecordCopyHeaders {
  return [JOB_OPTION_HEADERS.attemptsMax, JOB_OPTION_HEADERS.backoffMs].flatMap((name): RecordCopyHeaders => {
    const value = readRecordHeader(record, name)
    return value === null
      ? []
      : [
          [name, null],
          [name.replace('naru-', 'naru-dead-'), value],
        ]
  })
}
