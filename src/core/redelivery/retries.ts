// Handles records that a group member failed to process. They are copied to the group's retry topic, which the group
// consumes like any other, or to its dead-letter topic after too many failures. Each record is copied exactly once even
// if the request is repeated, so a member requests the copy first and then commits past the record.

import type { TopicId } from '../base/index.ts'
import type { Timers } from '../timers/index.ts'
import type { RecordSpans } from '../record/index.ts'
import { type CopyAsk, headerOf, type Headers, RecordCopier, type RecordCopierContext } from './record-copier.ts'
import type { ProduceRefusal } from '../contracts/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'
import { type GroupsRefusal, type MemberAsk, endOf, type Groups } from '../groups/index.ts'

export interface RetryAsk extends Pick<MemberAsk, 'by'> {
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
export interface Retried {
  readonly kind: 'retried'
  readonly records: readonly ({ readonly topic: string; readonly attempts: number } | null)[]
}

export type RetryRefusal =
  | GroupsRefusal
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

export interface GroupRetriesContext extends RecordCopierContext {
  readonly groups: Groups
  readonly routes: TopicRoutes
  readonly timers: Timers
}

const AT_ONCE = 16
const WITHIN_MS = 15_000
const AGAIN_MS = 50
const ATTEMPTS = 'naru-retry-attempts'
const ORIGIN = 'naru-retry-topic'

export function retryTopicsOf(group: string): { readonly retry: string; readonly dead: string } {
  return { retry: `${group}.retry`, dead: `${group}.dead` }
}

export class GroupRetries {
  readonly #context: GroupRetriesContext
  readonly #copier: RecordCopier

  constructor(context: GroupRetriesContext) {
    this.#context = context
    this.#copier = new RecordCopier(context)
  }

  async retry(ask: RetryAsk): Promise<Retried | RetryRefusal> {
    const places = await this.#placesOf(ask)
    if ('kind' in places) return places
    const { timers } = this.#context
    const deadlineMs = timers.nowMs() + WITHIN_MS
    const records: Retried['records'][number][] = []
    for (let at = 0; at < places.length; at += AT_ONCE) {
      const some = places.slice(at, at + AT_ONCE).map((place) => this.#copy(ask, place, deadlineMs))
      for (const copied of await Promise.all(some)) {
        if (copied !== null && 'kind' in copied) return copied
        records.push(copied)
      }
    }
    return { kind: 'retried', records }
  }

  /** Validates that the member owns the partitions of the records, and returns their locations. */
  async #placesOf({ group, member, by, records }: RetryAsk): Promise<readonly Place[] | RetryRefusal> {
    const { groups, routes } = this.#context
    // The heartbeat verifies that the member is alive and belongs to the calling principal.
    const asker = { group, member, generation: null, owned: null, ...(by === undefined ? null : { by }) }
    const standing = await groups.heartbeat(asker, null)
    if (!('settings' in standing)) return standing
    const held = standing.member
    const described = await groups.describe(group)
    if ('kind' in described) return described
    const { retry } = retryTopicsOf(group)
    if (![...described.group.members.values()].some(({ topics }) => topics.includes(retry))) {
      return { kind: 'retry-unread', group, topic: retry }
    }
    const places: Place[] = []
    for (const { topic, partition, offset } of records) {
      const topicId = routes.image.topicNamed(topic)?.id
      if (topicId === undefined) return { kind: 'unknown-topic', topic }
      const isHeld = [...held.assignment, ...held.revoke].some(
        (one) => one.topicId === topicId && one.partitions.includes(partition),
      )
      if (!isHeld) return { kind: 'not-held', group, member, topicId, partition }
      const end = await endOf(this.#context.fetchPath, topicId, partition)
      if ('kind' in end) return { kind: 'unreadable', refusal: end }
      const { highWatermark: endOffset } = end
      if (offset >= endOffset) return { kind: 'beyond-end', topicId, partition, nextOffset: offset, endOffset }
      places.push({ topic, topicId, partition, offset, begunAt: described.group.begunAt ?? null })
    }
    return places
  }

  async #copy(ask: RetryAsk, place: Place, deadlineMs: number): Promise<Retried['records'][number] | RetryRefusal> {
    const { timers } = this.#context
    const { group } = ask
    const hasOthers = ask.records.length > 1
    const { topicId, partition, offset, begunAt } = place
    let to = { topic: retryTopicsOf(group).retry, attempts: 0 }
    const copyOf: CopyAsk['copyOf'] = (record) => {
      to = targetOf(ask, record)
      const delayMs = to.topic === retryTopicsOf(group).retry ? ask.delayMs : 0
      return { topic: to.topic, headers: headersOf(ask, place, record, to.attempts), delayMs }
    }
    const key = `retry/${group}${begunAt === null ? '' : `@${begunAt}`}/${topicId}/${partition}/${offset}`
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
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }
}

interface Place {
  readonly topic: string
  readonly topicId: TopicId
  readonly partition: number
  readonly offset: number
  /**
   * The group's `begunAt`. It is part of the idempotency key, so a record that is reread after a reset can be retried
   * again.
   */
  readonly begunAt: number | null
}

/** Chooses the retry or dead-letter topic. A record from the retry topic carries its failure count in a header. */
function targetOf({ group, attemptsMax }: RetryAsk, record: RecordSpans): { topic: string; attempts: number } {
  const before = headerOf(record, ATTEMPTS) ?? '0'
  const attempts = (/^\d{1,6}$/.test(before) ? Number(before) : 0) + 1
  const { retry, dead } = retryTopicsOf(group)
  return { topic: attemptsMax > 0 && attempts >= attemptsMax ? dead : retry, attempts }
}

/** Builds the headers of a copy. The origin headers always refer to the first record, however often it is copied. */
function headersOf({ reason }: RetryAsk, place: Place, record: RecordSpans, attempts: number): Headers {
  const origin: Headers = [
    [ORIGIN, place.topic],
    ['naru-retry-partition', String(place.partition)],
    ['naru-retry-offset', String(place.offset)],
  ]
  return [
    ...(headerOf(record, ORIGIN) === null ? origin : []),
    [ATTEMPTS, String(attempts)],
    ...(reason === null ? [] : [['naru-retry-reason', reason] as const]),
  ]
}
