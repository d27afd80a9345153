// The state of a fetch session (KIP-227): the partitions that a client reads, and the offsets that it has been sent.

import type { WeightedSemaphore } from '../../../../core/foundation/base/index.ts'
import type { KafkaRequest } from '../protocol/frames.ts'

type FetchRequest = KafkaRequest<'Fetch'>
type RequestedTopic = FetchRequest['topics'][number]
type TopicName = Partial<Record<'topic' | 'topicId', string | undefined>>

/** The largest session id and epoch. */
export const SESSION_NUMBER_MAX = 2 ** 31 - 1
/** The memory that is charged for a partition, and for a topic besides its name. */
const ENTRY_BYTES = 256

export interface PartitionBounds {
  readonly highWatermark: number
  readonly lastStableOffset: number
  readonly logStartOffset: number
}

export interface SessionPartition {
  requested: RequestedTopic['partitions'][number]
  /** The bounds that the client knows. Null before the first response and after an error. */
  sent: PartitionBounds | null
}

interface SessionTopic extends Pick<RequestedTopic, 'topic' | 'topicId'> {
  /** Never empty. */
  readonly partitions: Map<number, SessionPartition>
}

export class KafkaFetchSession {
  readonly id: number
  /** From version 13, requests name topics by id. A session cannot mix both kinds. */
  readonly usesTopicIds: boolean
  /** The epoch that the next request must have. */
  epoch = 0
  readonly #memory: WeightedSemaphore
  readonly #topics = new Map<string, SessionTopic>()
  /** The charge for `#topics`, which is reserved in `#memory` until `close`. */
  #bytes = 0

  constructor(id: number, usesTopicIds: boolean, memory: WeightedSemaphore) {
    this.id = id
    this.usesTopicIds = usesTopicIds
    this.#memory = memory
  }

  get topics(): Iterable<SessionTopic> {
    return this.#topics.values()
  }

  partitionsOf(name: TopicName): Map<number, SessionPartition> | undefined {
    return this.#topics.get(this.#keyOf(name))?.partitions
  }

  /** Adds or changes partitions. Returns false if the memory is full, after which the session must be closed. */
  add({ topic, topicId, partitions }: RequestedTopic): boolean {
    if (partitions.length === 0) return true
    const key = this.#keyOf({ topic, topicId })
    if (!this.#topics.has(key) && !this.#reserve(topicBytes(key))) return false
    const known = this.#topics.getOrInsertComputed(key, () => ({ topic, topicId, partitions: new Map() })).partitions
    for (const requested of partitions) {
      if (!known.has(requested.partition) && !this.#reserve(ENTRY_BYTES)) return false
      known.getOrInsert(requested.partition, { requested, sent: null }).requested = requested
    }
    return true
  }

  forget(forgotten: FetchRequest['forgottenTopicsData'][number]): void {
    const known = this.partitionsOf(forgotten)
    if (known === undefined) return
    for (const partition of forgotten.partitions) if (known.delete(partition)) this.#release(ENTRY_BYTES)
    if (known.size > 0) return
    const key = this.#keyOf(forgotten)
    this.#topics.delete(key)
    this.#release(topicBytes(key))
  }

  close(): void {
    this.#topics.clear()
    this.#release(this.#bytes)
  }

  #keyOf({ topic = '', topicId = '' }: TopicName): string {
    return this.usesTopicIds ? topicId : topic
  }

  /** One session may take an eighth of the memory. */
  #reserve(bytes: number): boolean {
    if (this.#bytes + bytes > this.#memory.limit / 8 || !this.#memory.tryTake(bytes)) return false
    this.#bytes += bytes
    return true
  }

  #release(bytes: number): void {
    this.#bytes -= bytes
    this.#memory.release(bytes)
  }
}

function topicBytes(key: string): number {
  return ENTRY_BYTES + 2 * key.length
}
