// A produce session handles one request: it batches the records by partition and returns one outcome.
//
// Each record goes to its partition's buffer (partition-buffers.ts), and finished batches go to the append queue
// (append-queue.ts). A buffered request appends everything in `finish`, so records that fit in one batch per partition
// are stored atomically in each partition. A streaming request appends in order whenever a buffer fills or `flush` is
// called, until the first error. Offsets are assigned at append time, but the outcome waits for the commit.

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
  /** Called once when the request finishes or is abandoned. */
  onEnd: (() => void) | null = null
  readonly #host: ProduceHost
  readonly #request: ProduceRequest
  readonly #held: HeldRequest | null
  readonly #compression: BatchCompression
  readonly #nowMs: number
  readonly #lanes: Lanes
  readonly #queue: AppendQueue
  #freshCount = 0
  /** The digest that includes the record being added. Used only with an Idempotency-Key. */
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

  /** The error that stopped the request, or null. */
  get refusal(): ProduceRefusal | null {
    return this.#queue.refusal
  }

  /** The partitions to which the records added so far were routed. */
  get partitions(): number[] {
    return this.#lanes.list.map(({ place }) => place.partition)
  }

  /** Sets a callback that runs for each committed batch, in append order within a partition. */
  set onBatch(onBatch: (batch: AppendedBatch) => void) {
    this.#queue.onBatch = onBatch
  }

  /**
   * Bytes that are appended but not yet committed. Above its limit, a streaming caller pauses until `drained` resolves.
   */
  get backlogBytes(): number {
    return this.#queue.backlogBytes
  }

  drained(): Promise<void> {
    return this.#queue.drained()
  }

  /** Validates a record without adding it, so that the caller can skip it. Returns null if the topic accepts it. */
  refusalOf(record: RecordSpans): (ProduceRefusal & { record: number }) | null {
    return recordRefusal(this.#lanes.route, record, this.recordCount, this.#host.featureLevel, this.#request.isCopy)
  }

  /**
   * Adds a record. `start` and `end` delimit its original bytes in `source`, which a retry with the same
   * Idempotency-Key must match.
   */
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

  /** Finishes all open batches, even if they are not full. A streaming request appends them immediately. */
  flush(): void {
    for (const lane of this.#lanes.list) if (lane.builder.recordCount > 0) this.#seal(lane)
    this.#lanes.routeAnew()
  }

  /** Completes the request and returns its outcome. Call it once. The session cannot be used afterwards. */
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
      // This must also run after an exception, because retries with the same key are waiting for the lock.
      this.#end()
    }
  }

  /**
   * Ends the request without appending the remaining records, as an alternative to `finish`. Does nothing if it has
   * already ended.
   */
  abandon(): void {
    if (this.#isOver) return
    this.#end()
    this.#lanes.list.length = 0
  }

  #end(): void {
    this.#lanes.end()
    if (this.#isOver) return
    this.#isOver = true
    // Do not report commits that arrive after `ack-timeout`.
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
    // A buffered request is rejected entirely if the error occurred before its first append.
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

  /**
   * Finishes the full batch and returns the buffer to use next. A stream of keyless records moves to another partition.
   */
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

  /** Rejects a record. A streaming request still stores all earlier records. */
  #refuseRecord(refusal: ProduceRefusal & { record: number }): void {
    if (this.#request.streaming) this.flush()
    this.#queue.refuse(refusal, refusal.record)
  }

  // --- Retries with an Idempotency-Key ---

  /** Updates the digest, and returns true if an earlier attempt has already stored this record. */
  #isHeld(held: HeldRequest, lane: Lane, source: Uint8Array, start: number, end: number): boolean {
    const digest = this.#host.codec.xxHash64(source.subarray(start, end), lane.digest)
    const ordinal = lane.ordinal++
    if (!held.holds(lane.place.partition, ordinal)) {
      // The open batch may have to be finished first, and its digest must exclude this record.
      this.#pendingDigest = digest
      return false
    }
    lane.digest = digest
    const expected = held.digestAt(lane.place.partition, ordinal)
    if (expected !== null && expected !== digest) this.#refuseConflict(held)
    return true
  }

  /** Reports a key conflict if the retry has fewer records than the earlier attempt stored. */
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
