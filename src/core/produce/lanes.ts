// Assigns the records of one produce request to partitions. Each target partition has a buffer with the open batch, the
// batches waiting to be appended and the result. The partition comes from the URL or from the record's key. Records
// without a key are distributed in blocks if the request has an Idempotency-Key. Otherwise they go to a sticky
// partition, which changes with each batch of a stream.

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
  /** Index within the request of the open batch's first record. */
  firstRecord = 0
  /**
   * For a request with an Idempotency-Key: the index of the next record within this partition. `batchOrdinal` is the
   * index of the open batch's first record.
   */
  ordinal = 0
  batchOrdinal = 0
  digest = 0n

  constructor(
    readonly place: AppendPlace,
    readonly builder: BatchBuilder,
  ) {}
}

export class Lanes {
  /** The buffers, in order of creation. */
  readonly list: Lane[] = []
  /** The partition that was not found in the last failed lookup. */
  missing = -1
  readonly #host: ProduceHost
  readonly #request: ProduceRequest
  readonly #held: HeldRequest | null
  #route: TopicRoute
  readonly #byPartition: (Lane | undefined)[] = []
  /** Caches the buffer of the latest record, because most requests use only one. */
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

  /** Returns the buffer for the record at `index`. Returns null and sets `missing` if the partition does not exist. */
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

  /**
   * Clears the sticky partition if it is the full one and the request is a stream. Returns true if the keyless record
   * must be routed again.
   */
  leaves(full: Lane, record: RecordSpans): boolean {
    if (this.#sticky !== full || !this.#request.streaming || record.keyStart >= 0) return false
    this.#sticky = null
    return true
  }

  /** Refreshes the route of a streaming request, because partitions may have been added or be retiring. */
  routeAnew(): void {
    if (!this.#request.streaming || this.#request.partition !== null || this.#held !== null) return
    const route = this.#host.route(this.#route.topic.id)
    if (route === null || route === this.#route || route.active.length === 0) return
    this.#route = route
    this.#latest = null
    this.#sticky = null
  }

  /** Returns the batch builders to the pool. No records can be added afterwards. */
  giveBuilders(): void {
    if (this.#areBuildersGiven) return
    this.#areBuildersGiven = true
    for (const { builder } of this.list) {
      builder.clear()
      this.#host.builders.give(builder)
    }
  }

  /** Releases the builders and the partition writers when the request ends. */
  end(): void {
    this.giveBuilders()
    for (const { place } of this.list) place.end()
  }

  /**
   * Returns the partition's buffer. A request uses only one per partition, because two paths to another broker could
   * reorder records.
   */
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
