// Reads and converts the records that one partition contributes to a Fetch response.
//
// Markers, aborted and expired records and compaction leave gaps between offsets. The fetch reads on to the next visible
// record. If it finds none, a gap batch moves the client to the end of the partition.

import { type MemoryReservation, assert } from '../../../../core/foundation/base/index.ts'
import {
  findPartition,
  type TopicImage,
  usesAppendTime,
  holdsForAllReaders,
} from '../../../../core/cluster/metadata/index.ts'
import { FetchSession } from '../../../../core/data/fetch/index.ts'
import type { Replica } from '../../../../core/data/replicas/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  hasTtl,
  inflateRecords,
  inflateRecordsAsync,
  lastOffsetOf,
  leaderEpochOf,
  needsAsyncInflate,
  recordCountOf,
  RecordReader,
  recordsBytesOf,
  appendedAtOf,
  hasOneLargeRecord,
} from '../../../../core/storage/record/index.ts'
import { recycleBuffer, takeBuffer } from '../protocol/buffer-pool.ts'
import { estimateRecordMemoryBytes, preparedMemoryBytes, recordMemoryBytes } from '../../../wire/index.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import { totalBytes } from '../protocol/message-writer.ts'
import { partitionFailure } from '../protocol/refusals.ts'
import { createGapBatch, MARKER_BATCH_BYTES, MARKER_FETCH_VERSION_MIN } from '../records/gap-batch.ts'
import {
  compressBatches,
  RECORD_OVERHEAD_BYTES_MAX,
  type LargeText,
  prepareLargeText,
} from '../records/outbound-batch.ts'
import type { Call } from './call.ts'
import { KnownGaps } from './known-gaps.ts'
import { NOT_LEADER } from './leaders.ts'

/** The bytes that are read between two chances to yield. Rounded up to a stored batch. */
const STEP_BYTES = 512 * 1024
/** After this much work, which takes a few milliseconds, a step ends even within a batch. See `OutboundBatchWriter`. */
const STEP_WORK_MAX = 2 << 20
const STEP_RECORDS_MAX = 4_096
const READ_BYTES_MIN = 32 * 1024
/** How long a fetch searches for the end of a gap. */
const SEARCH_MS_MAX = 5_000
const ZSTD_FETCH_VERSION_MIN = 10
/**
 * A response grows to at most this share of the memory that is free at that moment, so that a few slow consumers do not
 * stop their topic.
 */
const FREE_MEMORY_SHARE = 1 / 8

export type RequestedPartition = KafkaRequest<'Fetch'>['topics'][number]['partitions'][number]
export type FetchedPartition = NonNullable<
  NonNullable<KafkaResponse<'Fetch'>['responses']>[number]['partitions']
>[number]

/** The size of a response, which all its partitions share. `bytes` is reserved in the response memory. */
export interface ResponseSize {
  bytes: number
  readonly bytesMax: number
  readonly memory: MemoryReservation
  /** The memory that a partition needed for its next record and could not reserve, or 0. */
  lackingBytes: number
}

/** Each use ends before the fetch yields. */
const reader = new RecordReader()

export class PartitionFetch {
  readonly replica: Replica
  failure: Failure | null = null
  /** True if the next record does not fit in the response. */
  isFull = false
  readonly #call: Call
  readonly #topic: TopicImage
  readonly #requested: RequestedPartition
  readonly #isUncommitted: boolean
  readonly #response: ResponseSize
  /** The visible records from the requested offset up to `#offset`, as Kafka batches. */
  readonly #chunks: Uint8Array[] = []
  #offset: number
  /** The offset after the last record in `#chunks`, or the requested one. A gap extends from here to `#offset`. */
  #recordsEnd: number
  /** The size of `#chunks`. It is part of the response's size, and so is reserved in the response memory. */
  #bytes = 0
  #recordCount = 0
  /** Whether the topic allows consumers to share conversions. */
  #shares = false
  /** Whether another reader is likely to need the ranges that this fetch converts. */
  #isFollowed = false

  constructor(
    call: Call,
    topic: TopicImage,
    replica: Replica,
    requested: RequestedPartition,
    isUncommitted: boolean,
    response: ResponseSize,
  ) {
    this.#call = call
    this.#topic = topic
    this.replica = replica
    this.#requested = requested
    this.#isUncommitted = isUncommitted
    this.#response = response
    this.#offset = requested.fetchOffset
    this.#recordsEnd = requested.fetchOffset
    call.context.commitAudit?.noteFetch(call, replica, this.#offset, this.#offset)
  }

  /** The size of the marker that would end the response now, or 0. */
  get markerBytes(): number {
    const takesMarkers = this.#call.header.version >= MARKER_FETCH_VERSION_MIN
    return takesMarkers && !this.isFull && this.#offset > this.#recordsEnd ? MARKER_BATCH_BYTES : 0
  }

  /** Adds the records that have become readable. Returns nothing, instead of a promise, if there are none. */
  read(): Promise<void> | undefined {
    if (this.replica.hasEnded) this.failure = NOT_LEADER
    if (this.failure !== null || this.#offset === this.replica.readableEnd(this.#isUncommitted)) return undefined
    this.isFull = this.#response.bytes > 0 && this.#bytesLeft <= RECORD_OVERHEAD_BYTES_MAX
    return this.isFull ? undefined : this.#readLog()
  }

  async finish(): Promise<FetchedPartition> {
    const { replica } = this
    const { partition, fetchOffset, currentLeaderEpoch } = this.#requested
    this.#call.context.commitAudit?.noteFetch(this.#call, replica, fetchOffset, this.#offset)
    // The permission may have been removed during the wait. Any other error recurs after the records that precede it.
    const failure = this.#call.topicDenial('fetch', this.#topic.name) ?? (this.#bytes > 0 ? null : this.failure)
    if (failure !== null) return failedPartition(partition, failure)
    // A move of replicas starts an epoch under the same leader. librdkafka takes a record of an epoch that it did not ask
    // for as a truncation, and reads it again.
    if (currentLeaderEpoch >= 0 && currentLeaderEpoch < replica.leaderEpoch)
      return failedPartition(partition, new Failure('FENCED_LEADER_EPOCH'))
    assert(totalBytes(this.#chunks) === this.#bytes, 'a fetch has reserved exactly the records that it returns')
    assert(this.#bytes > 0 === this.#recordCount > 0, 'a fetch returns the records that it has passed')
    const gapBatches = this.#passGap()
    if (this.#bytes > 0) this.#count()
    return {
      partitionIndex: partition,
      highWatermark: replica.highWatermark,
      lastStableOffset: replica.readableEnd(false),
      logStartOffset: replica.startOffset,
      abortedTransactions: this.#isUncommitted ? null : [],
      records: [...(await this.#records()), ...gapBatches],
    }
  }

  /** Notes the gap after the last record, and returns its batch if this response is to have one. */
  #passGap(): Uint8Array[] {
    const { replica } = this
    if (this.#offset <= this.#recordsEnd) return []
    const gap = { from: this.#recordsEnd, until: this.#offset }
    this.#knownGaps.note(gap, replica.startOffset)
    // Only a marker may follow records. Otherwise the next fetch passes the gap.
    if (this.#bytes > 0 && this.markerBytes === 0) return []
    const { header, session } = this.#call
    return [createGapBatch(gap, replica.epochAt(gap.until - 1), header.version, session.softwareName)]
  }

  get #knownGaps(): KnownGaps {
    const { knownGaps } = this.#call.context
    const byIsolation = knownGaps.getOrInsertComputed(this.replica, () => [new KnownGaps(), new KnownGaps()])
    return byIsolation[Number(this.#isUncommitted)]
  }

  #count(): void {
    const { broker } = this.#call
    const { name, resizes } = this.#topic
    broker.throughput.recordFetch('kafka', name, this.#recordCount, this.#bytes)
    if (resizes !== undefined && findPartition(this.#topic, this.replica.partition)?.state !== 'active')
      broker.throughput.keyOrder.note(name, 'kafka-sealed-read', broker.monotonicMs())
  }

  async #records(): Promise<Uint8Array[]> {
    const { context, broker, header } = this.#call
    const name = context.fetchCompression
    if (name === 'none' || (name === 'zstd' && header.version < ZSTD_FETCH_VERSION_MIN)) return this.#chunks
    const compress = (chunk: Uint8Array): Promise<Uint8Array[]> =>
      context.compressedChunks.getOrInsertComputed(chunk, () => compressBatches(chunk, name, broker.codec))
    return (await this.#call.map(this.#chunks, compress)).flat()
  }

  /** The reservation of the response. It counts towards the first topic that uses it, and its room depends on that topic. */
  get #memory(): MemoryReservation {
    const { memory } = this.#response
    if (memory.bytes === 0) memory.topic = this.#topic.name
    return memory
  }

  get #bytesLeft(): number {
    const { bytes, bytesMax } = this.#response
    const { pool, roomBytes } = this.#memory
    const shareBytes = Math.max(
      pool.allowanceBytes,
      Math.floor(Math.min(roomBytes, pool.limitBytes) * FREE_MEMORY_SHARE),
    )
    return Math.min(this.#requested.partitionMaxBytes - this.#bytes, Math.min(bytesMax, shareBytes) - bytes)
  }

  /** Reserves `bytes` in addition to the response so far. */
  #reserve(bytes: number): boolean {
    const response = this.#response
    if (this.#memory.tryGrow(response.bytes + bytes)) return true
    response.lackingBytes ||= bytes
    return false
  }

  async #readLog(): Promise<void> {
    const { permitted: broker, context } = this.#call
    this.#offset = this.#knownGaps.skipDeleted(this.#offset, this.replica.startOffset)
    const config = broker.route(this.#topic.id)?.config
    // Compaction and sparse cleaning could remove a record of a shared range.
    // A topic that uses append times is not shared either.
    this.#shares = config?.cleanup === 'delete' && !holdsForAllReaders(config) && !usesAppendTime(this.#topic)
    this.#isFollowed = this.#shares && context.converted.noteReader(this.replica, this.#call.session, this.#offset)
    const session = await broker.openFetch({
      topics: [this.#topic.name],
      partition: this.replica.partition,
      start: { kind: 'offset', offset: this.#offset },
      until: null,
      clamp: false,
      isUncommitted: this.#isUncommitted,
    })
    if (!(session instanceof FetchSession)) {
      this.failure = this.replica.hasEnded ? NOT_LEADER : partitionFailure(session)
      return
    }
    try {
      const [position] = session.positions
      const deadlineMs = broker.monotonicMs() + SEARCH_MS_MAX
      // The topic may have been replaced by another with the same name.
      while (!this.isFull && this.failure === null && position.reader === this.replica && session.ready() !== null) {
        if (broker.monotonicMs() > deadlineMs || !(await this.#step(session))) break
        position.offset = this.#offset
        if (!session.isCaughtUp && this.#call.slices.pause() !== undefined) await session.yieldToEventLoop()
      }
      if (position.problem !== null) this.failure = partitionFailure(position.problem)
    } finally {
      session.close()
    }
  }

  /** Adds the next range if another fetch has converted it. Returns false if this fetch must read the log. */
  #takeShared(): boolean {
    const { converted } = this.#call.context
    const range = this.#shares ? converted.find(this.replica, this.#offset, this.#isUncommitted) : undefined
    if (range === undefined) return false
    if (range.bytes > this.#bytesLeft) {
      // Ending the response here keeps this consumer at the same offsets as the others.
      this.isFull = this.#bytes > 0
      return this.isFull
    }
    this.#addChunks(range.chunks, range.bytes)
    this.#recordCount += range.recordCount
    this.#recordsEnd = range.recordsEnd
    this.#offset = range.nextOffset
    return true
  }

  #addChunks(chunks: readonly Uint8Array[], bytes: number): void {
    this.#chunks.push(...chunks)
    this.#bytes += bytes
    this.#response.bytes += bytes
    this.#reserve(0)
  }

  /** Converts the next stored batches. Resolves to false if none could be read. */
  async #step(session: FetchSession): Promise<boolean> {
    if (this.#takeShared()) return true
    if (!this.#reserve(estimateRecordMemoryBytes(session.positions[0]))) return false
    let hasMemory = true
    let large = null as Uint8Array | null
    const readBytes = Math.max(READ_BYTES_MIN, Math.min(STEP_BYTES, this.#bytesLeft))
    const outcome = await session.read(session.positions[0], readBytes, (bytes): undefined => {
      if (this.#takeShared()) return
      const isCopied = needsSeveralSteps(bytes, 0)
      hasMemory = this.#reserve(
        Math.max(
          recordMemoryBytes(bytes),
          isCopied ? preparedMemoryBytes(bytes.subarray(0, batchBytesOf(bytes, 0))) : 0,
        ),
      )
      if (!hasMemory) return
      if (!isCopied) return void this.#convert(bytes, null, null)
      large = takeBuffer(batchBytesOf(bytes, 0))
      large.set(bytes.subarray(0, large.length))
    })
    if (large !== null && this.#admits(large, 0)) {
      const isCompressed = compressionCodecIdOf(large, 0) !== CompressionCodecId.none
      const inflate = needsAsyncInflate(large, 0) ? inflateRecordsAsync : inflateRecords
      const inflated = isCompressed ? await inflate(large, 0, this.#call.broker.codec) : null
      const records = inflated instanceof Uint8Array ? inflated : null
      const text = hasOneLargeRecord(large, 0) ? await this.#prepareText(large, records) : null
      while (this.#convert(large, records, text)) await this.#call.slices.pause()
    }
    if (large !== null) recycleBuffer(large)
    return outcome === 'batches' && hasMemory
  }

  async #prepareText(batch: Uint8Array, inflated: Uint8Array | null): Promise<LargeText | null> {
    const { broker, slices } = this.#call
    await slices.pause()
    // Other fetches use the shared reader during the pauses.
    const ownReader = new RecordReader()
    const record = ownReader.open(batch, 0, broker.codec, inflated) ? ownReader.next() : null
    return record && prepareLargeText(record, slices)
  }

  /** Returns true if the step has ended within a batch, whose conversion can continue. */
  #convert(bytes: Uint8Array, inflated: Uint8Array | null, text: LargeText | null): boolean {
    const { outbound, converted } = this.#call.context
    const [from, countBefore] = [this.#offset, this.#recordCount]
    assert(outbound.length === 0, 'the shared writer holds the records of another fetch')
    try {
      for (let at = 0; at < bytes.length && outbound.work < 0.75 * STEP_WORK_MAX; at += batchBytesOf(bytes, at)) {
        if (at > 0 && needsSeveralSteps(bytes, at)) break
        if (recordCountOf(bytes, at) > 0 && !(this.#admits(bytes, at) && this.#convertBatch(bytes, at, inflated, text)))
          return !this.isFull && this.failure === null
        this.#offset = lastOffsetOf(bytes, at) + 1
      }
      return false
    } finally {
      // The writer is shared, so no record may stay in it.
      const { length } = outbound
      const chunks = outbound.take()
      this.#addChunks(chunks, length)
      if (this.#isFollowed && length > 0 && this.failure === null && !hasTtl(bytes))
        converted.add(this.replica, from, this.#isUncommitted, {
          chunks,
          bytes: length,
          recordCount: this.#recordCount - countBefore,
          recordsEnd: this.#recordsEnd,
          nextOffset: this.#offset,
        })
    }
  }

  /** Only a partition's first batch is sent in part, because the next fetch must read such a batch again. */
  #admits(bytes: Uint8Array, at: number): boolean {
    const { length } = this.#call.context.outbound
    const isStarted = this.#offset > baseOffsetOf(bytes, at)
    this.isFull = !isStarted && this.#bytes + length > 0 && length + recordsBytesOf(bytes, at) > this.#bytesLeft
    return !this.isFull
  }

  /** Returns true if all records of the batch have been converted. */
  #convertBatch(bytes: Uint8Array, at: number, inflated: Uint8Array | null, text: LargeText | null): boolean {
    const { broker } = this.#call
    const { outbound } = this.#call.context
    const leaderEpoch = leaderEpochOf(bytes, at)
    // The timestamp type may have changed while the fetch was waiting.
    const topic = broker.image.topicById(this.#topic.id) ?? this.#topic
    const appendedAt = usesAppendTime(topic, appendedAtOf(bytes, at)) ? appendedAtOf(bytes, at) : null
    const bytesMax = this.#bytesLeft - RECORD_OVERHEAD_BYTES_MAX
    reader.open(bytes, at, broker.codec, inflated)
    reader.skipTo(this.#offset)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      if (outbound.work > STEP_WORK_MAX) return false
      // The first record of a response is sent whatever its size, so that the consumer always makes progress.
      if (outbound.length + record.payloadBytes > bytesMax && this.#response.bytes + outbound.length > 0) {
        this.isFull = true
        return false
      }
      outbound.add(record, leaderEpoch, appendedAt, text)
      this.#recordCount++
      this.#offset = record.offset + 1
      this.#recordsEnd = this.#offset
    }
    if (reader.isDamaged) this.failure = new Failure('CORRUPT_MESSAGE')
    return !reader.isDamaged
  }
}

/** Such a batch is copied, so that it need not be read and decompressed again for each step. */
function needsSeveralSteps(bytes: Uint8Array, at: number): boolean {
  return needsAsyncInflate(bytes, at) || recordCountOf(bytes, at) > STEP_RECORDS_MAX || hasOneLargeRecord(bytes, at)
}

export function failedPartition(partitionIndex: number, { errorCode }: Failure): FetchedPartition {
  return { partitionIndex, errorCode, highWatermark: -1, abortedTransactions: null }
}
