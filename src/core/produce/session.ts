// One produce request: records in, batches to partitions, one outcome back.
//
// A session routes each record to the lane of its partition (lanes.ts), gathers a batch a lane, and appends (append-queue.ts). A buffered
// request appends everything in `finish`, so a body that fits one batch a partition is kept wholly or not at all in each; a
// streamed one appends whenever a lane is full or `flush` is called, in order, until the first refusal. Offsets are known at
// append; the outcome waits until all of it is committed.

import { assert } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { BatchCompression, BatchFields, RecordSpans } from '../record/index.ts'
import { joinResults, type PartitionResult, type ProduceRefusal } from '../contracts/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import { AppendQueue } from './append-queue.ts'
import type { HeldRequest } from './idempotency.ts'
import { type Lane, Lanes } from './lanes.ts'
import { recordRefusal } from './record-refusal.ts'
import type { AppendedBatch, ProduceHost, ProduceOutcome, ProduceRequest } from './request.ts'

export class ProduceSession {
  readonly topic: TopicImage
  readonly created: boolean
  recordCount = 0
  /** Told once when the request is over, finished or abandoned. */
  onEnd: (() => void) | null = null
  readonly #host: ProduceHost
  readonly #request: ProduceRequest
  readonly #held: HeldRequest | null
  readonly #compression: BatchCompression
  readonly #nowMs: number
  readonly #lanes: Lanes
  readonly #queue: AppendQueue
  #freshCount = 0
  /** Of the record being added, under an Idempotency-Key. */
  #pendingDigest = 0n
  #isOver = false

  constructor(
    host: ProduceHost,
    request: ProduceRequest,
    route: TopicRoute,
    created: boolean,
    compression: BatchCompression,
    held: HeldRequest | null,
  ) {
    assert(request.producer === null || !request.streaming, 'batches of a stream depend on time, numbers must not')
    this.#host = host
    this.#request = request
    this.topic = route.topic
    this.created = created
    this.#compression = compression
    this.#held = held
    this.#nowMs = host.nowMs()
    this.#lanes = new Lanes(host, request, route, held)
    this.#queue = new AppendQueue(host, request, route.topic, this.#lanes.list)
  }

  /** Why the request is not taken any further. */
  get refusal(): ProduceRefusal | null {
    return this.#queue.refusal
  }

  /** Where the records given so far go. */
  get partitions(): number[] {
    return this.#lanes.list.map(({ place }) => place.partition)
  }

  /** Told of each batch once it is committed, in order of append within a partition. */
  set onBatch(onBatch: (batch: AppendedBatch) => void) {
    this.#queue.onBatch = onBatch
  }

  /** Appended but not yet committed: a streaming reader pauses above its bound until `drained`. */
  get backlogBytes(): number {
    return this.#queue.backlogBytes
  }

  drained(): Promise<void> {
    return this.#queue.drained()
  }

  /** Why the topic does not take a record, for who goes on without it; null: it does. */
  refusalOf(record: RecordSpans): (ProduceRefusal & { record: number }) | null {
    return recordRefusal(this.#lanes.route, record, this.recordCount, this.#host.featureLevel, this.#request.isCopy)
  }

  /** `start` and `end` are the record's own bytes within `source`: what a repeat under the same key must equal. */
  add(record: RecordSpans, source: Uint8Array, start: number, end: number): void {
    if (this.#queue.refusal !== null) return
    if (record.ttlMs === 0) record.ttlMs = this.#request.ttlMs ?? 0
    const refusal = this.refusalOf(record)
    const index = this.recordCount++
    if (refusal !== null) return this.#refuseRecord(refusal)
    let lane = this.#laneOf(record, index)
    if (lane === null) return
    if (this.#held !== null && this.#isHeld(this.#held, lane, source, start, end)) return
    while (!lane.builder.add(record, this.#nowMs)) lane = this.#laneAfter(lane, record, index)
    if (lane.builder.recordCount === 1) {
      lane.firstRecord = index
      lane.batchOrdinal = lane.ordinal - 1
    }
    if (this.#held !== null) lane.digest = this.#pendingDigest
    this.#freshCount++
  }

  /** Streaming: appends what the lanes hold, full or not. */
  flush(): void {
    for (const lane of this.#lanes.list) if (lane.builder.recordCount > 0) this.#seal(lane)
    this.#lanes.routeAnew()
  }

  /** Ends the request. Called once; the session is of no use afterwards. */
  async finish(): Promise<ProduceOutcome> {
    try {
      const queue = this.#queue
      const { streaming, producer } = this.#request
      if (queue.refusal === null) this.#checkHeldToTheEnd()
      if (queue.refusal === null && !streaming) queue.checkLanes()
      if (queue.refusal === null || streaming) this.flush()
      this.#lanes.giveBuilders()
      if (queue.refusal === null && producer !== null) queue.checkRepeatable()
      if (queue.refusal === null && !streaming) queue.start()
      const acknowledged = queue.acknowledged()
      if (acknowledged !== null) await acknowledged
      return this.#outcome()
    } finally {
      // Also when something throws: repeats of the key wait for the end.
      this.#end()
    }
  }

  /** In place of `finish`: gives up without appending what is not appended yet. Does nothing once the request is over. */
  abandon(): void {
    if (this.#isOver) return
    this.#end()
    this.#lanes.list.length = 0
  }

  #end(): void {
    this.#lanes.end()
    if (this.#isOver) return
    this.#isOver = true
    // A commit that comes after `ack-timeout` is told to no one.
    this.#queue.onBatch = null
    this.onEnd?.()
  }

  #outcome(): ProduceOutcome {
    const { refusal, keptCount, hasAppended, firstUnaccepted } = this.#queue
    const partitions: PartitionResult[] = []
    let count = keptCount
    const held = this.#held
    for (const lane of this.#lanes.list) {
      const first = held?.resultOf(lane.place.partition) ?? null
      const result = first !== null && lane.result !== null ? joinResults(first, lane.result) : (lane.result ?? first)
      if (result !== null) partitions.push(result)
      if (first !== null) count += first.count
    }
    if (partitions.length > 1) partitions.sort((a, b) => a.partition - b.partition)
    // A request that is taken wholly is refused wholly when the refusal comes before the first append.
    const firstNotKept = this.#request.streaming || hasAppended ? Math.min(firstUnaccepted, this.recordCount) : 0
    return {
      topic: this.topic,
      created: this.created,
      replayed: held !== null && held.isHeld && this.#freshCount === 0 && refusal === null,
      count,
      partitions,
      refusal,
      firstUnaccepted: refusal === null ? null : firstNotKept,
    }
  }

  #laneOf(record: RecordSpans, index: number): Lane | null {
    const lane = this.#lanes.of(record, index)
    if (lane === null) this.#queue.refuse(this.#lanes.route.missing(this.#lanes.missing), index)
    return lane
  }

  /** The lane is full: its batch is closed. A stream without keys then goes on elsewhere. */
  #laneAfter(full: Lane, record: RecordSpans, index: number): Lane {
    this.#seal(full)
    return this.#lanes.leaves(full, record) ? (this.#laneOf(record, index) ?? full) : full
  }

  #seal(lane: Lane): void {
    const { idempotency, producer } = this.#request
    const count = lane.builder.recordCount
    const fields: BatchFields = { compression: this.#compression }
    if (producer !== null) {
      fields.producerId = producer.id
      fields.producerEpoch = producer.epoch
      fields.baseSequence = producer.sequence
    }
    if (idempotency !== null) {
      const { partitionCount } = this.#held!
      const { keyHash } = idempotency
      fields.idempotency = { keyHash, firstOrdinal: lane.batchOrdinal, partitionCount, digest: lane.digest }
    }
    const batch = lane.builder.finish(fields)
    if (producer !== null) producer.sequence = (producer.sequence + count) % 0x1_0000_0000
    lane.batches ??= []
    lane.firstRecords ??= []
    lane.batches.push(batch)
    lane.firstRecords.push(lane.firstRecord)
    if (this.#request.streaming) this.#queue.start()
  }

  /** A stream keeps all that came before. */
  #refuseRecord(refusal: ProduceRefusal & { record: number }): void {
    if (this.#request.streaming) this.flush()
    this.#queue.refuse(refusal, refusal.record)
  }

  // --- repeats under an Idempotency-Key --------------------------------------------------------------------------------

  /** Rolls the digest; true when an earlier request has already kept this record. */
  #isHeld(held: HeldRequest, lane: Lane, source: Uint8Array, start: number, end: number): boolean {
    const digest = this.#host.codec.xxHash64(source.subarray(start, end), lane.digest)
    const ordinal = lane.ordinal++
    if (!held.holds(lane.place.partition, ordinal)) {
      // The builder may have to seal the open batch first, which ends with the digest before this record.
      this.#pendingDigest = digest
      return false
    }
    lane.digest = digest
    const expected = held.digestAt(lane.place.partition, ordinal)
    if (expected !== null && expected !== digest) this.#refuseConflict(held)
    return true
  }

  /** A repeat that is shorter than what is held is another body. */
  #checkHeldToTheEnd(): void {
    const held = this.#held
    if (held === null || !held.isHeld) return
    const reached = new Map<number, number>()
    for (const lane of this.#lanes.list) reached.set(lane.place.partition, lane.ordinal)
    if (!held.isCoveredBy(reached)) this.#refuseConflict(held)
  }

  #refuseConflict(held: HeldRequest): void {
    this.#queue.refuse({ kind: 'key-conflict', first: held.results() }, 0)
  }
}
