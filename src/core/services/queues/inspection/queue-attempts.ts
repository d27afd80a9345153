// Implements `broker.queues.attempts`: reads the attempt history of a queue, and sends the push requests that users ask
// for. This broker must be the queue's coordinator.

import type { AttemptEntry, AttemptHistory, AttemptPage, AttemptQuery } from '../../attempts/index.ts'
import { lossEpochOf, mayBeLost } from '../../../foundation/base/index.ts'
import type { FetchSessionDependencies } from '../../../data/fetch/index.ts'
import { readRecordsFrom } from '../../redelivery/index.ts'
import { type TopicRouter, TopicRoutingTable } from '../../../data/replicas/index.ts'
import type { QueueState } from '../machine/state/queue.ts'
import type { QueueSettingsRecord } from '../machine/stored/records.ts'
import type { ManualPushRefusal, ManualPushSender, ResentRecord } from '../push/manual-push.ts'
import type { QualifiedQueueName, QueueServiceRefusal, RecordLocation } from '../requests.ts'

export interface QueueAttemptServiceContext {
  readonly attempts: AttemptHistory
  readonly routes: TopicRouter
  readonly fetchPath: FetchSessionDependencies
  readonly manualPush: ManualPushSender
  stateOf(address: QualifiedQueueName): Promise<QueueState | QueueServiceRefusal>
}

/** The topic has no such record, or the queue would not deliver it because of its tags or its TTL. */
interface NoRecordRefusal {
  readonly kind: 'no-record'
}

export type ManualPushResult = AttemptEntry | QueueServiceRefusal | ManualPushRefusal | NoRecordRefusal

const NO_RECORD: NoRecordRefusal = { kind: 'no-record' }
const UNREADABLE: QueueServiceRefusal = { kind: 'unreadable', refusal: { kind: 'loading' } }

export class QueueAttemptService {
  readonly #context: QueueAttemptServiceContext

  constructor(context: QueueAttemptServiceContext) {
    this.#context = context
  }

  async list(address: QualifiedQueueName, query: AttemptQuery): Promise<AttemptPage | QueueServiceRefusal> {
    const { attempts, routes } = this.#context
    const record = await this.#recordOf(address)
    if (record.kind !== 'queue') return record
    const { topicId, queue: name, createdAt } = record
    const page = await attempts.list(['attempts', 'successes'], { topicId, name, createdAt }, query)
    if ('kind' in page) return page
    const isCurrent = ({ partition, offset = 0, lossEpoch = 0 }: AttemptEntry): boolean =>
      partition === undefined || !mayBeLost(routes.image.losses(topicId, partition), lossEpoch, offset)
    return { ...page, entries: page.entries.filter(isCurrent) }
  }

  /** Sends a record to the queue's endpoint, or a test event if `location` is null. Resolves when the request ends. */
  async push(address: QualifiedQueueName, location: RecordLocation | null, mark?: string): Promise<ManualPushResult> {
    const record = await this.#recordOf(address)
    if (record.kind !== 'queue') return record
    if (record.settings.push === null) return { kind: 'not-pushing', queue: address.queue }
    const resent = location && (await this.#read(address.topic, record, location))
    return resent !== null && 'kind' in resent
      ? resent
      : this.#context.manualPush.send(record, address.topic, resent, mark)
  }

  async #recordOf(address: QualifiedQueueName): Promise<QueueSettingsRecord | QueueServiceRefusal> {
    const queue = await this.#context.stateOf(address)
    return 'kind' in queue ? queue : (queue.record ?? { kind: 'unknown-queue', ...queue.name })
  }

  async #read(
    topic: string,
    { topicId, settings }: QueueSettingsRecord,
    { partition, offset }: RecordLocation,
  ): Promise<ResentRecord | NoRecordRefusal | QueueServiceRefusal> {
    const { routes, fetchPath } = this.#context
    const route = routes.dataRouteOf(topic)
    if (!(route instanceof TopicRoutingTable)) return { kind: 'unreadable', refusal: route }
    if (route.topic.id !== topicId || !route.topic.partitions.some((one) => one.partition === partition))
      return NO_RECORD
    const lossEpoch = lossEpochOf(routes.image.losses(topicId, partition))
    const latest = { topics: [topic], partition, start: { kind: 'latest' }, until: null, clamp: true } as const
    const end = await fetchPath.positionIn(route, partition, latest)
    if (!('reader' in end)) return { kind: 'unreadable', refusal: end }
    end.reader.leave()
    if (offset >= end.offset) return NO_RECORD
    const tags = settings.tags.length === 0 ? null : new Set(settings.tags)
    const wanted = { recordsMax: 1, bytesMax: 1, takesExpired: false, tags, offsets: new Set([offset]), isKeyed: false }
    const found = await readRecordsFrom(fetchPath, route, partition, offset, wanted)
    if (found === null) return UNREADABLE
    return found.offsets.length === 0 ? NO_RECORD : { partition, offset, lossEpoch, batch: found.batches[0] }
  }
}
