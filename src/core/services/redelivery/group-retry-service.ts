// Handles records that a group member failed to process. Each record is copied to the group's retry topic, which the
// group consumes like any other topic. After too many failures, it is copied to the group's dead-letter topic instead.
// A record is copied exactly once, even if the request is repeated. A member therefore requests the copy first and then
// commits past the record.

import { lossEpochOf, type TopicId } from '../../foundation/base/index.ts'
import { SCHEDULES_TOPIC } from '../../cluster/metadata/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { readRecordHeader, type RecordFieldSpans } from '../../storage/record/index.ts'
import {
  type RecordCopyRequest,
  type RecordCopyHeaders,
  RecordCopier,
  type RecordCopierContext,
} from './record-copier.ts'
import type { ProduceRefusal } from '../../data/contracts/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'
import {
  type GroupServiceRefusal,
  type GroupMemberRequest,
  fetchOffsetBounds,
  type GroupService,
} from '../groups/index.ts'

export interface GroupRetryRequest extends Pick<GroupMemberRequest, 'by'> {
  readonly group: string
  readonly member: string
  readonly records: readonly { readonly topic: string; readonly partition: number; readonly offset: number }[]
  /** Number of failures after which a record goes to the dead-letter topic. */
  readonly attemptsMax: number
  /** Delay before the copy is delivered to the retry topic. */
  readonly delayMs: number
  readonly reason: string | null
}

/**
 * The destination of each record, in request order. An entry is null if the source topic no longer contains the record.
 */
export interface GroupRetryResult {
  readonly kind: 'retried'
  readonly records: readonly ({ readonly topic: string; readonly attempts: number } | null)[]
}

export type RetryRefusal =
  | GroupServiceRefusal
  | { readonly kind: 'unknown-topic'; readonly topic: string }
  /** No member of the group subscribes to its retry topic, so the copies would never be consumed. */
  | { readonly kind: 'retry-unread'; readonly group: string; readonly topic: string }
  /**
   * A record was not copied, although others may have been. The request is safe to repeat. `refusal` is a permanent
   * error, or null if the copy may still complete.
   */
  | {
      readonly kind: 'not-copied'
      readonly topic: string
      readonly refusal: ProduceRefusal | null
      readonly hasOthers: boolean
    }

export interface GroupRetryServiceContext extends RecordCopierContext {
  readonly groups: GroupService
  readonly routes: TopicRouter
  readonly timers: Timers
}

const CONCURRENT_COPIES_MAX = 16
const RETRY_REQUEST_TIMEOUT_MS = 15_000
const COPY_RETRY_INTERVAL_MS = 50
const ATTEMPTS_HEADER = 'naru-retry-attempts'
const ORIGIN_TOPIC_HEADER = 'naru-retry-topic'

export function retryTopicsOf(group: string): { readonly retry: string; readonly dead: string } {
  return { retry: `${group}.retry`, dead: `${group}.dead` }
}

export class GroupRetryService {
  readonly #context: GroupRetryServiceContext
  readonly #copier: RecordCopier

  constructor(context: GroupRetryServiceContext) {
    this.#context = context
    this.#copier = new RecordCopier(context)
  }

  async retry(request: GroupRetryRequest): Promise<GroupRetryResult | RetryRefusal> {
    const locations = await this.#locateRecords(request)
    if ('kind' in locations) return locations
    const { timers } = this.#context
    const deadlineMs = timers.nowMs() + RETRY_REQUEST_TIMEOUT_MS
    const records: GroupRetryResult['records'][number][] = []
    for (let at = 0; at < locations.length; at += CONCURRENT_COPIES_MAX) {
      const some = locations
        .slice(at, at + CONCURRENT_COPIES_MAX)
        .map((location) => this.#copy(request, location, deadlineMs))
      for (const copied of await Promise.all(some)) {
        if (copied !== null && 'kind' in copied) return copied
        records.push(copied)
      }
    }
    return { kind: 'retried', records }
  }

  /** Validates that the member owns the partitions of the records, and returns their locations. */
  async #locateRecords({
    group,
    member,
    by,
    records,
  }: GroupRetryRequest): Promise<readonly RecordLocation[] | RetryRefusal> {
    const { groups, routes } = this.#context
    // The heartbeat verifies that the member is alive and belongs to the calling principal.
    const heartbeatRequest = { group, member, generation: null, owned: null, ...(by === undefined ? null : { by }) }
    const membership = await groups.heartbeat(heartbeatRequest, null)
    if (!('settings' in membership)) return membership
    const assigned = membership.member
    const described = await groups.describe(group)
    if ('kind' in described) return described
    const { retry } = retryTopicsOf(group)
    if (![...described.group.members.values()].some(({ topics }) => topics.includes(retry))) {
      return { kind: 'retry-unread', group, topic: retry }
    }
    const locations: RecordLocation[] = []
    for (const { topic, partition, offset } of records) {
      const topicId = routes.image.topicNamed(topic)?.id
      if (topicId === undefined) return { kind: 'unknown-topic', topic }
      const isAssigned = [...assigned.assignment, ...assigned.revoke].some(
        (one) => one.topicId === topicId && one.partitions.includes(partition),
      )
      if (!isAssigned) return { kind: 'not-held', group, member, topicId, partition }
      const end = await fetchOffsetBounds(this.#context.fetchPath, topicId, partition)
      if ('kind' in end) return { kind: 'unreadable', refusal: end }
      const { highWatermark: endOffset } = end
      if (offset >= endOffset) return { kind: 'beyond-end', topicId, partition, nextOffset: offset, endOffset }
      locations.push({ topic, topicId, partition, offset, begunAt: described.group.begunAt ?? null })
    }
    return locations
  }

  async #copy(
    request: GroupRetryRequest,
    location: RecordLocation,
    deadlineMs: number,
  ): Promise<GroupRetryResult['records'][number] | RetryRefusal> {
    const { timers } = this.#context
    const { group } = request
    const hasOthers = request.records.length > 1
    const { topicId, partition, offset, begunAt } = location
    let to = { topic: retryTopicsOf(group).retry, attempts: 0 }
    const copyOf: RecordCopyRequest['copyOf'] = (record) => {
      to = targetOf(request, record)
      const delayMs = to.topic === retryTopicsOf(group).retry ? request.delayMs : 0
      return { topic: to.topic, headers: headersOf(request, location, record, to.attempts), delayMs }
    }
    // After a data loss, another record can have the offset of one that was already retried.
    const lossEpoch = lossEpochOf(this.#context.routes.image.losses(topicId, partition), offset)
    const source = `${topicId}/${partition}/${offset}${lossEpoch === 0 ? '' : `@${lossEpoch}`}`
    // The stored result can outlive a delayed copy, which is not part of the transaction.
    const suffix = this.#context.routes.image.lossSuffix([...Object.values(retryTopicsOf(group)), SCHEDULES_TOPIC])
    const key = `retry/${group}${begunAt === null ? '' : `@${begunAt}`}/${source}${suffix}`
    const resultOf = (): string => JSON.stringify(to)
    const copy = { topicId, partition, offsets: [offset], key, isKept: false, copyOf, resultOf }
    for (;;) {
      const copied = await this.#copier.copy(copy)
      if (copied.kind === 'gone') return null
      if (copied.kind === 'copied') {
        const [refused] = copied.refused
        if (refused !== undefined)
          return { kind: 'not-copied', topic: refused.topic, refusal: refused.refusal, hasOthers }
        // Return the destination stored by the first request. Earlier versions did not store it.
        return copied.result === '' ? to : (JSON.parse(copied.result) as typeof to)
      }
      if (timers.nowMs() >= deadlineMs) return { kind: 'not-copied', topic: to.topic, refusal: null, hasOthers }
      await timers.sleep(COPY_RETRY_INTERVAL_MS)
    }
  }
}

interface RecordLocation {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  readonly offset: number
  /**
   * The time at which the consumer group was created or last reset. It is part of the idempotency key. If the group
   * rereads a record after a reset, that record can therefore be retried again.
   */
  readonly begunAt: number | null
}

/** Chooses the retry or dead-letter topic. A record from the retry topic carries its failure count in a header. */
function targetOf(
  { group, attemptsMax }: GroupRetryRequest,
  record: RecordFieldSpans,
): { topic: string; attempts: number } {
  const before = readRecordHeader(record, ATTEMPTS_HEADER) ?? '0'
  const attempts = (/^\d{1,6}$/.test(before) ? Number(before) : 0) + 1
  const { retry, dead } = retryTopicsOf(group)
  return { topic: attemptsMax > 0 && attempts >= attemptsMax ? dead : retry, attempts }
}

/**
 * Builds the headers of a copied record. The origin headers always identify the original record, even in a copy of a
 * copy.
 */
function headersOf(
  { reason }: GroupRetryRequest,
  location: RecordLocation,
  record: RecordFieldSpans,
  attempts: number,
): RecordCopyHeaders {
  const origin: RecordCopyHeaders = [
    [ORIGIN_TOPIC_HEADER, location.topic],
    ['naru-retry-partition', String(location.partition)],
    ['naru-retry-offset', String(location.offset)],
  ]
  return [
    ...(readRecordHeader(record, ORIGIN_TOPIC_HEADER) === null ? origin : []),
    [ATTEMPTS_HEADER, String(attempts)],
    ...(reason === null ? [] : [['naru-retry-reason', reason] as const]),
  ]
}
