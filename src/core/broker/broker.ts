// The broker as the edge and tests see it: one face over the parts that start.ts composes.

import { inSlices, type TopicId } from '../base/index.ts'
import { type ClusterImage, RECOVERY_LEVEL, type TopicCommand, type TopicImage } from '../cluster/index.ts'
import type { ClusterMember, MetadataReply, NewProducer } from '../control/index.ts'
import type { PartitionStatus } from '../partition/index.ts'
import type { Codec } from '../ports/index.ts'
import type { DataFolderIdentity } from '../volume/index.ts'
import type { Archives } from '../archive/index.ts'
import type {
  FetchRequest,
  Waiting,
  FetchRefusal,
  PlaceRefusal,
  ProduceRefusal,
  PartitionsRefusal,
} from '../contracts/index.ts'
import type { FetchSession } from '../fetch/index.ts'
import type { Groups } from '../groups/index.ts'
import type { GroupRetries } from '../redelivery/index.ts'
import type { Queues } from '../queues/index.ts'
import type { Schedules } from '../schedules/index.ts'
import type { Builders, ProduceOutcome, ProduceRequest, ProduceSession } from '../produce/index.ts'
import { type TopicRoute, type TopicStats, topicStats, type Traffic } from '../replicas/index.ts'
import type { ReplicationStatus } from '../replication/index.ts'
import type { Repairs } from '../repair/index.ts'
import { type BrokerOptions, type BrokerParts, startParts } from './start.ts'
import { type BrokerStatus, statusOf } from './status.ts'
import type { Transactions } from '../transactions/index.ts'

/** Bytes of it fail their checksum. */
export interface DamagedPartition {
  readonly topic: string
  readonly partition: number
  /** The first that cannot be read. */
  readonly offset: number
  readonly nextReadableOffset: number
  /** No other broker can stand in. */
  readonly isLastCopy: boolean
  /** Whether another replica may have the corrupt batches intact. */
  readonly isRepairable: boolean
}

export class Broker {
  readonly codec: Codec
  readonly waiting: Waiting
  readonly traffic: Traffic
  readonly groups: Groups
  /** Records that members of groups could not handle. */
  readonly retries: GroupRetries
  readonly queues: Queues
  readonly schedules: Schedules
  readonly transactions: Transactions
  readonly archives: Archives
  readonly repairs: Repairs
  readonly member: ClusterMember
  readonly identity: DataFolderIdentity
  readonly builders: Builders
  readonly partitionsMax: number
  /** The broker is the only one of its cluster, and takes no others in. */
  readonly isAlone: boolean
  /** A produce to a topic that is not there creates it. */
  readonly autoCreates: boolean
  readonly #parts: BrokerParts

  private constructor({ codec, cluster, settings }: BrokerOptions, parts: BrokerParts) {
    this.codec = codec
    this.waiting = parts.waiting
    this.traffic = parts.traffic
    this.groups = parts.groups
    this.retries = parts.retries
    this.queues = parts.queues
    this.schedules = parts.schedules
    this.transactions = parts.transactions
    this.archives = parts.archives
    this.repairs = parts.repairs
    this.member = parts.member
    this.identity = parts.identity
    this.builders = parts.producePath.builders
    this.partitionsMax = parts.topicCommands.partitionsMax
    this.isAlone = cluster === undefined
    this.autoCreates = settings.autoCreateTopics
    this.#parts = parts
  }

  static async start(options: BrokerOptions): Promise<Broker> {
    return new Broker(options, await startParts(options))
  }

  get image(): ClusterImage {
    return this.#parts.metadata.image
  }

  /** Told with each change of who may do what: the image has it then. */
  set onAccess(told: () => void) {
    this.#parts.metadata.onAccess = told
  }

  get status(): BrokerStatus {
    return statusOf(this.#parts)
  }

  /** Of what this broker leads and serves. */
  statsOf({ id, name }: TopicImage): TopicStats {
    return topicStats(name, this.#parts.routes.route(id), this.traffic)
  }

  /** Brings the rates of topics up to date. Called every few seconds. */
  sampleTraffic(): Promise<void> {
    return this.traffic.sample(this.#parts.clock, (topic) => this.image.topicNamed(topic) !== null)
  }

  /** Partitions of which this broker holds bytes that fail their checksum. */
  damaged(): DamagedPartition[] {
    const found: DamagedPartition[] = []
    for (const { live, topic, partition, isLastCopy, repair } of this.#parts.replicas.unusable()) {
      if (live.damage === null) continue
      const { offset, nextReadableOffset } = live.damage
      const isRepairable = !isLastCopy || repair?.isPossible === true
      found.push({ topic: topic.name, partition, offset, nextReadableOffset, isLastCopy, isRepairable })
    }
    return found
  }

  /** Visits what may be very many, such as all topics, in steps that let requests in between. */
  inSlices<Item>(items: Iterable<Item>, visit: (item: Item) => void): Promise<void> {
    return inSlices(this.#parts.clock, items, visit)
  }

  /** Walks all partitions that are held here, in steps that let requests in between. */
  measureReplication(): Promise<ReplicationStatus> {
    return this.#parts.replication.measure()
  }

  nowMs(): number {
    return this.#parts.clock.now()
  }

  monotonicMs(): number {
    return this.#parts.timers.nowMs()
  }

  /** Others lead what they can from now on, before this broker stops. Nothing is refused meanwhile. */
  giveUpLeads(): Promise<void> {
    return this.member.giveUpLeads()
  }

  /** New work is refused from here on, and every waiter is answered. */
  stopTakingWork(): void {
    this.#parts.lifecycle.phase = 'closing'
    this.waiting.close()
  }

  /** Syncs and closes everything; what is under way is answered. The metadata goes first: its changes open replicas. */
  async close(): Promise<void> {
    const { lifecycle, maintenance, timers, metadata, replication, replicas, commits, cleanStop, starts } = this.#parts
    if (lifecycle.phase !== 'closing') this.stopTakingWork()
    this.#parts.scrubber?.close()
    this.repairs.close()
    await maintenance.close()
    await this.archives.leaveStorage()
    await this.member.close()
    timers.close()
    await metadata.close()
    const coordinated = [this.groups, this.queues, this.schedules, this.transactions, this.archives]
    await Promise.all(coordinated.map((one) => one.close()))
    replication.close()
    const isComplete = !replicas.hasUnverified
    await replicas.close()
    await commits.idle()
    if (isComplete && metadata.image.featureLevel >= RECOVERY_LEVEL) await starts?.recordCleanStop()
    await cleanStop?.end()
  }

  /** Decides a command; resolves once it is committed and the replicas have followed. */
  submit(command: TopicCommand): Promise<MetadataReply | PartitionsRefusal> {
    return this.#parts.topicCommands.submit(command)
  }

  /** A new identity for a producer that numbers its batches. */
  async newProducer(): Promise<NewProducer> {
    const { lifecycle, producerIds } = this.#parts
    return lifecycle.phase === 'ready' ? producerIds.next() : { kind: 'closing' }
  }

  routeOf(topic: string): TopicRoute | PlaceRefusal {
    return this.#parts.routes.dataRouteOf(topic)
  }

  route(topicId: TopicId): TopicRoute | null {
    return this.#parts.routes.dataRoute(topicId)
  }

  pictureOf(topic: TopicImage): TopicRoute {
    return this.#parts.routes.pictureOf(topic)
  }

  /** Partitions that other brokers lead are read and written through them, one by one. Else whole requests are passed on. */
  get spansBrokers(): boolean {
    return this.#parts.routes.spans
  }

  /** Null when everything that is asked for is led here. */
  elsewhere(topics: readonly string[], partition: number | null): PlaceRefusal | null {
    return this.#parts.routes.elsewhere(topics, partition)
  }

  /** Creates the topic where that is allowed. Synchronous when nothing has to be awaited. */
  openProduce(request: ProduceRequest): ProduceSession | ProduceRefusal | Promise<ProduceSession | ProduceRefusal> {
    return this.#parts.producePath.open(request)
  }

  /** Stored bytes: one or more batches for one partition, admitted all or none, appended in order. */
  produceBatches(
    request: ProduceRequest & { partition: number },
    bytes: Uint8Array,
  ): Promise<ProduceOutcome | ProduceRefusal> {
    return this.#parts.producePath.appendStored(request, bytes)
  }

  statuses(topic: TopicImage): Promise<ReadonlyMap<number, PartitionStatus>> {
    return this.#parts.fetchPath.statuses(topic)
  }

  openFetch(request: FetchRequest): Promise<FetchSession | FetchRefusal> {
    return this.#parts.fetchPath.open(request)
  }

  /** Advances the log start of one partition; resolves when that is durable. */
  trim(topic: string, partition: number, beforeOffset: number): Promise<FetchRefusal | { logStartOffset: number }> {
    return this.#parts.fetchPath.trim(topic, partition, beforeOffset)
  }
}
