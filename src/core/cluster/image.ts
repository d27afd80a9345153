// The cluster's metadata at one offset of its log, never changed after it is made: readers hold a reference and see one
// moment. What came between two images is their delta, found without looking at what they share: a topic that did not change is the
// same object in both.

import { isInternalName, PersistentMap, type TopicId } from '../base/index.ts'
import { type AccessImage, OPEN_ACCESS } from './access/access-image.ts'
import { prefixOfProducerId } from './producer-id-prefix.ts'
import { INTERNAL_TOPICS } from './internal-names.ts'
import type { UnknownMembers } from './records.ts'
import type { TopicConfigPatch } from './topic-config.ts'

export interface PartitionImage {
  readonly partition: number
  /** A retiring partition takes no new records and is readable until it goes. */
  readonly state: 'active' | 'retiring'
  /** Of a retiring one. */
  readonly retirement?: Retirement
  /** Node ids of the brokers that hold it or are to, the one it was given to first in front. */
  readonly replicas: readonly number[]
  /** An operator has given it so many, and not as many as the topic's `replicationFactor`. */
  readonly replicasWanted?: number
  /** Of `replicas`, those that do not have the data yet. */
  readonly adding: readonly number[]
  /** Of `replicas`, those that go as soon as all others are in sync: a reassignment is under way. Level 2. */
  readonly removing: readonly number[]
  /** The replicas that have every committed record and that the leader waits for. */
  readonly isr: readonly number[]
  /** Replicas that left `isr` below the minimum and still have every committed record: one may lead if `isr` is empty. Level 2. */
  readonly elr: readonly number[]
  /** Null: offline, until a broker of `isr`, or of `elr` where `isr` is empty, is there. */
  readonly leader: number | null
  /** Of a partition whose `isr` is empty, the one that led it last. An operator may make it lead again. Level 2. */
  readonly lastKnownLeader: number | null
  /** The leader epoch at which an operator last accepted the loss of records that the leader lacks. Level 6. */
  readonly lossAcceptedEpoch?: number
  readonly leaderEpoch: number
  /** Rises with every change of who holds or leads it. */
  readonly partitionEpoch: number
  readonly extra?: UnknownMembers
}

export interface Retirement {
  /** No record was taken since. */
  readonly retiredAt: number
  readonly removeAt: number
}

export interface BrokerImage {
  readonly nodeId: number
  /** Another one at each start. */
  readonly incarnationId: string
  /** The incarnation that was registered before this one. The broker uses it to detect a rolled-back folder. Level 6. */
  readonly previousIncarnationId?: string
  /** Of the data folder. */
  readonly directoryId: string
  readonly rack: string | null
  /** Where clients and other brokers reach it: a URL. */
  readonly address: string
  /** Another, higher one at each registration. */
  readonly brokerEpoch: number
  /** It leads nothing: silent, stopping, or behind in metadata. */
  readonly isFenced: boolean
  /** What an operator takes from it; undefined: nothing. */
  readonly drains?: 'leaders' | 'replicas'
  readonly extra?: UnknownMembers
}

export interface TopicImage {
  readonly id: TopicId
  readonly name: string
  /** By number, rising; there are gaps where some have been removed. */
  readonly partitions: readonly PartitionImage[]
  /** The number of the next partition; all below have been given. */
  readonly nextPartition: number
  /** How many replicas are wanted; in force is no more than there are live brokers. */
  readonly replicationFactor: number
  readonly config: Readonly<TopicConfigPatch>
  readonly createdAt: number
  /** By partition: where its log began when it was made. Absent: at 0. */
  readonly begins?: readonly number[]
  /** What a newer version has recorded of it. */
  readonly extra?: UnknownMembers
}

/** A committed deletion: what entitles a broker to remove a folder of this id, whenever it comes upon it. */
export interface Deletion {
  readonly id: TopicId
  readonly name: string
  readonly deletedAt: number
}

export interface ClusterDelta {
  /** New, grown, reconfigured, or held or led by others. */
  changed: readonly TopicImage[]
  removed: readonly TopicId[]
}

export interface ClusterParts {
  /** By topic id. */
  topics: PersistentMap<TopicImage>
  topicByName: PersistentMap<TopicImage>
  /** By topic id. */
  deletions: PersistentMap<Deletion>
  deletedAtByName: PersistentMap<number>
  /** By prefix: every id of the prefix below is allocated. */
  producerIdEnds: ReadonlyMap<number, number>
  /** By node id. */
  brokers: ReadonlyMap<number, BrokerImage>
  nextEpoch: number
  featureLevel: number
  access: AccessImage
}

export class ClusterImage {
  readonly #parts: ClusterParts
  #names: readonly string[] | null = null
  #internalNames: readonly string[] | null = null

  /** None of the maps changes from here on: the state behind the image replaces them. */
  constructor(parts: ClusterParts) {
    this.#parts = parts
  }

  /** Without internal ones. */
  get topicCount(): number {
    return this.#parts.topicByName.size - this.internalNames.length
  }

  /** By prefix: every id of the prefix below is allocated. */
  get producerIdEnds(): ReadonlyMap<number, number> {
    return this.#parts.producerIdEnds
  }

  /** Whether the id was ever allocated in this history of the metadata. */
  isProducerId(producerId: number): boolean {
    return producerId > 0 && producerId < (this.producerIdEnds.get(prefixOfProducerId(producerId)) ?? 0)
  }

  /** The next broker, leader or partition epoch: higher than every one before. */
  get nextEpoch(): number {
    return this.#parts.nextEpoch
  }

  /** The feature level in force: nothing of a higher one is written or sent. */
  get featureLevel(): number {
    return this.#parts.featureLevel
  }

  /** Who may do what. The same object in images between which that did not change. */
  get access(): AccessImage {
    return this.#parts.access
  }

  broker(nodeId: number): BrokerImage | null {
    return this.#parts.brokers.get(nodeId) ?? null
  }

  /** Whether brokers came, went, were fenced or came back between the two images. */
  hasOtherBrokersThan(before: ClusterImage): boolean {
    return this.#parts.brokers !== before.#parts.brokers
  }

  /** Every broker that has ever registered. */
  brokers(): Iterable<BrokerImage> {
    return this.#parts.brokers.values()
  }

  *liveBrokers(): Iterable<BrokerImage> {
    for (const broker of this.brokers()) if (!broker.isFenced) yield broker
  }

  /** Without internal ones. Sorted by code units, as `after=` pages through them. */
  get names(): readonly string[] {
    this.#names ??= [...this.#parts.topicByName.keys()].filter((name) => !isInternalName(name)).sort()
    return this.#names
  }

  /** Of the internal topics that have been made. */
  get internalNames(): readonly string[] {
    this.#internalNames ??= INTERNAL_TOPICS.filter((name) => this.#parts.topicByName.has(name))
    return this.#internalNames
  }

  topics(): Iterable<TopicImage> {
    return this.#parts.topics.values()
  }

  topicNamed(name: string): TopicImage | null {
    return this.#parts.topicByName.get(name) ?? null
  }

  topicById(id: TopicId): TopicImage | null {
    return this.#parts.topics.get(id) ?? null
  }

  /** When a topic of this name was last deleted, as far back as deletions are remembered. */
  deletedAt(name: string): number | null {
    return this.#parts.deletedAtByName.get(name) ?? null
  }

  isDeleted(id: TopicId): boolean {
    return this.#parts.deletions.has(id)
  }

  /** Oldest first: that is the order in which they are forgotten. */
  deletions(): Iterable<Deletion> {
    return [...this.#parts.deletions.values()].sort((a, b) => a.deletedAt - b.deletedAt)
  }

  /** Costs as much as has changed, however many topics there are. */
  deltaSince(before: ClusterImage): ClusterDelta {
    const changed: TopicImage[] = []
    const removed: TopicId[] = []
    // The level decides who holds replicas.
    if (this.featureLevel !== before.featureLevel) changed.push(...this.topics())
    this.#parts.topics.differencesFrom(before.#parts.topics, (_, now, was) => {
      if (now !== undefined && this.featureLevel === before.featureLevel) changed.push(now)
      else if (now === undefined && was !== undefined) removed.push(was.id)
    })
    return { changed, removed }
  }
}

export const EMPTY_CLUSTER = new ClusterImage({
  topics: PersistentMap.empty(),
  topicByName: PersistentMap.empty(),
  deletions: PersistentMap.empty(),
  deletedAtByName: PersistentMap.empty(),
  producerIdEnds: new Map(),
  brokers: new Map(),
  nextEpoch: 1,
  featureLevel: 0,
  access: OPEN_ACCESS,
})
