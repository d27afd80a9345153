// Where the records of one produce request go. Each partition that gets any has a lane: the batch being built, the batches that wait to
// be appended, and what was kept. The partition is that of the URL, or the one of the record's key, or for records without a key a
// block of the Idempotency-Key's order or the sticky choice, which changes with each batch of a stream.

import { SHARED_HEADERS_LEVEL } from '../cluster/index.ts'
import { type BatchBuilder, type RecordSpans, slotOfKey } from '../record/index.ts'
import type { PartitionResult, AppendPlace } from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import type { HeldRequest } from './idempotency.ts'
import { JoinedPlace } from './joined-place.ts'
import type { ProduceHost, ProduceRequest } from './request.ts'

const IDEMPOTENT_BLOCK_RECORDS = 1_000

export class Lane {
  batches: Uint8Array[] | null = null
  firstRecords: number[] | null = null
  result: PartitionResult | null = null
  /** Ordinal within the request of the open batch's first record. */
  firstRecord = 0
  /** With a request key: place of the next record among this partition's, and of the open batch's first. */
  ordinal = 0
  batchOrdinal = 0
  digest = 0n

  constructor(
    readonly place: AppendPlace,
    readonly builder: BatchBuilder,
  ) {}
}

export class Lanes {
  /** In the order in which they were opened. */
  readonly list: Lane[] = []
  /** The partition for which `of` had no lane. */
  missing = -1
  readonly #host: ProduceHost
  readonly #request: ProduceRequest
  readonly #held: HeldRequest | null
  #route: TopicRoute
  readonly #byPartition: (Lane | undefined)[] = []
  /** The lane of the latest record: most requests have but one. */
  #latest: Lane | null = null
  #sticky: Lane | null = null
  #areBuildersGiven = false

  constructor(host: ProduceHost, request: ProduceRequest, route: TopicRoute, held: HeldRequest | null) {
    this.#host = host
    this.#request = request
    this.#route = route
    this.#held = held
  }

  get route(): TopicRoute {
    return this.#route
  }

  /** The lane of the record with this ordinal. Null: there is no such partition, `missing` says which. */
  of(record: RecordSpans, index: number): Lane | null {
    const { active } = this.#route
    if (this.#request.partition !== null) return this.#latest ?? this.#open(this.#request.partition)
    if (active.length === 1) return this.#latest ?? this.#at(active[0])
    if (record.keyStart >= 0) {
      return this.#at(this.#route.slots.partitionOf(slotOfKey(record.key, record.keyStart, record.keyEnd)))
    }
    if (this.#held !== null) {
      const block = Math.floor(index / IDEMPOTENT_BLOCK_RECORDS)
      return this.#at(active[(this.#held.spread + block) % active.length])
    }
    this.#sticky ??= this.#at(active[this.#host.nextSticky() % active.length])
    return this.#sticky
  }

  /** Whether records without a key go to another lane once this one is full. */
  leaves(full: Lane, record: RecordSpans): boolean {
    if (this.#sticky !== full || !this.#request.streaming || record.keyStart >= 0) return false
    this.#sticky = null
    return true
  }

  /** A long stream goes by the topic as it is: it may have grown since, or a partition may be retiring. */
  routeAnew(): void {
    if (!this.#request.streaming || this.#request.partition !== null || this.#held !== null) return
    const route = this.#host.route(this.#route.topic.id)
    if (route === null || route === this.#route || route.active.length === 0) return
    this.#route = route
    this.#latest = null
    this.#sticky = null
  }

  /** Gives the builders back to the broker; nothing is added from here on. */
  giveBuilders(): void {
    if (this.#areBuildersGiven) return
    this.#areBuildersGiven = true
    for (const { builder } of this.list) {
      builder.clear()
      this.#host.builders.give(builder)
    }
  }

  /** The request is over. */
  end(): void {
    this.giveBuilders()
    for (const { place } of this.list) place.end()
  }

  /** One lane for a partition as long as the request lasts: what goes to another broker by two ways could change its order. */
  #at(partition: number): Lane | null {
    if (this.#latest?.place.partition === partition) return this.#latest
    const known = this.#byPartition[partition]
    return known === undefined ? this.#open(partition) : (this.#latest = known)
  }

  #open(partition: number): Lane | null {
    const found = this.#route.replica(partition) ?? this.#host.placeThere(this.#route, partition, this.#request)
    if (found === null) {
      this.missing = partition
      return null
    }
    const { transaction = null } = this.#request
    const place = transaction === null ? found : new JoinedPlace(this.#host, this.#route.topic.id, found, transaction)
    const { headers = null } = this.#host.featureLevel < SHARED_HEADERS_LEVEL ? {} : this.#request
    const lane = new Lane(place, this.#host.builders.take(headers))
    if (this.#request.idempotency !== null) lane.digest = this.#request.idempotency.bodySeed
    this.list.push(lane)
    this.#byPartition[partition] = lane
    this.#latest = lane
    return lane
  }
}
