// Deduplicates the records of one request that have their own idempotency key (feature level 8).
//
// Each such record is a batch of its own with an ordinary idempotency entry, so its leader recognizes a repeat in the same
// step as the append. The batches are appended together and share a sync. A repeat goes to the same partition unless the
// partitions or the record's key have changed, so a request to a topic with several partitions first asks all leaders.
//
// A leader answers only once it knows of the partitions that the request was routed with, and from then on it rejects
// records that were routed with fewer. See record-key-claims.ts for simultaneous repeats.

import { limits } from '../../foundation/base/index.ts'
import { hasFeature, type TopicImage } from '../../cluster/metadata/index.ts'
import type {
  FoundRecordKey,
  PartitionProduceResult,
  ProduceRefusal,
  RecordKeyQuery,
  RecordKeyReport,
} from '../contracts/index.ts'
import { findIdempotencyEntry } from '../../storage/partition/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { type IdempotencyEntry, readIdempotencyEntry } from '../../storage/record/index.ts'
import type { Replica } from '../replicas/index.ts'
import { findRecordsByIdempotencyKey } from './idempotency.ts'
import type { PartitionBuffer } from './partition-buffers.ts'
import type { ProduceRequest, ProduceSessionDependencies, RecordPosition, RoutedRecordKey } from './request.ts'

const NO_BYTES = new Uint8Array(0)
const encoder = new TextEncoder()

export class RecordDeduplicator {
  /** The positions of the acknowledged records. Empty for a streaming request, which can have any number of them. */
  readonly positions: RecordPosition[] = []
  duplicateCount = 0
  /** The size of the batches that wait for a lookup. */
  uncheckedBytes = 0
  readonly #host: ProduceSessionDependencies
  readonly #request: ProduceRequest
  readonly #prefix: string
  readonly #digest: bigint
  readonly #buffersByKey = new Map<string, PartitionBuffer>()
  // These collections are keyed by a record's index within the request.
  readonly #queuedKeys = new Map<number, string>()
  readonly #unacknowledged = new Set<number>()
  readonly #unchecked = new Map<number, RoutedRecordKey & { readonly bytes: number }>()
  readonly #found = new Map<number, PartitionProduceResult>()

  constructor(host: ProduceSessionDependencies, request: ProduceRequest) {
    this.#host = host
    this.#request = request
    this.#prefix = `${request.topic}\n${request.recordKeyScope ?? scopeOf(request)}\n`
    this.#digest = recordKeyDigest(host.codec)
  }

  /** Returns an error if the record at this index cannot have an idempotency key. */
  validate(record: number): Extract<ProduceRefusal, { kind: 'record-key-unsupported' }> | null {
    const kind = 'record-key-unsupported'
    const { transaction = null, producer, expectOffset, keyTarget, streaming } = this.#request
    if (!hasFeature(this.#host, 'recordIdempotency')) return { kind, record, reason: 'feature-level' }
    // The key of an aborted record would suppress its retry.
    if (transaction !== null) return { kind, record, reason: 'transaction' }
    if (producer !== null || expectOffset !== null || keyTarget !== undefined)
      return { kind, record, reason: 'conditional' }
    const isFull = !streaming && this.#unacknowledged.size >= limits.IDEMPOTENT_RECORDS_MAX
    return isFull ? { kind, record, reason: 'too-many' } : null
  }

  entryFor(key: string, { nextPartition }: TopicImage): IdempotencyEntry {
    const keyHash = this.#host.codec.sha256(encoder.encode(this.#prefix + key)).subarray(0, 16)
    return { keyHash, firstOrdinal: 0, partitionCount: nextPartition, digest: this.#digest }
  }

  /** Returns the buffer in which a record with this key is queued. A repeat must follow it, because no lookup finds it yet. */
  bufferOf(key: string): PartitionBuffer | undefined {
    return this.#buffersByKey.get(key)
  }

  /** Called when a batch leaves its buffer, with the index of its first record. */
  dequeue(record: number): void {
    const key = this.#queuedKeys.get(record)
    if (key !== undefined) this.#buffersByKey.delete(key)
    this.#queuedKeys.delete(record)
  }

  add(
    record: number,
    key: string,
    { keyHash, partitionCount }: IdempotencyEntry,
    buffer: PartitionBuffer,
    bytes: number,
  ): void {
    this.#unacknowledged.add(record)
    if (partitionCount === 1) return
    this.#queuedKeys.set(record, key)
    this.#buffersByKey.set(key, buffer)
    this.#unchecked.set(record, { keyHash, partition: buffer.writer.partition, partitionCount, bytes })
    this.uncheckedBytes += bytes
  }

  needsLookup(record: number): boolean {
    return this.#unchecked.has(record)
  }

  /** Asks the topic's leaders about the oldest keys that have not been looked up. */
  async lookUp(topic: TopicImage): Promise<ProduceRefusal | null> {
    const asked = [...this.#unchecked.entries().take(limits.IDEMPOTENCY_LOOKUP_KEYS_MAX)]
    const keys = asked.map(([, key]) => key)
    const found = await this.#host.findRecordKeys(topic, keys, this.#request.timeoutMs)
    if ('kind' in found) return found
    for (const [record, { bytes }] of asked) {
      this.#unchecked.delete(record)
      this.uncheckedBytes -= bytes
    }
    for (const { key, partition, offset, appendedAt } of found)
      this.#found.set(asked[key][0], { partition, baseOffset: offset, lastOffset: offset, count: 1, appendedAt })
    return null
  }

  /** Returns the position at which a lookup found the record's key. */
  findOriginal(record: number): PartitionProduceResult | undefined {
    return this.#found.get(record)
  }

  /** Called for each acknowledged batch, with the index of its first record. Returns whether that record has its own key. */
  acknowledge(
    record: number,
    { partition, baseOffset, appendedAt }: PartitionProduceResult,
    duplicate: boolean,
  ): boolean {
    if (!this.#unacknowledged.delete(record)) return false
    this.#found.delete(record)
    if (duplicate) this.duplicateCount++
    if (!this.#request.streaming) this.positions.push({ record, partition, offset: baseOffset, appendedAt, duplicate })
    return true
  }
}

/** Claims the keys, and returns the committed records that the local leaders store under them. */
export async function findLocalRecordKeys(
  host: ProduceSessionDependencies,
  topic: TopicImage,
  replicas: readonly Replica[],
  partitionCount: number,
  keys: readonly RecordKeyQuery[],
): Promise<RecordKeyReport | ProduceRefusal> {
  const leadsLowest = replicas.some(({ partition }) => partition === topic.partitions[0].partition)
  const contested = leadsLowest ? host.recordKeyClaims.claim(topic, partitionCount, keys, host.monotonicMs()) : []
  const results = await Promise.all(keys.map(({ keyHash }) => findRecordsByIdempotencyKey(replicas, keyHash)))
  const found: FoundRecordKey[] = []
  for (const [key, parts] of results.entries()) {
    if ('kind' in parts) return parts
    if (parts.length === 0) continue
    const { baseOffset, appendedAt } = parts[0].held.ranges[0]
    found.push({ key, partition: parts[0].partition, offset: baseOffset, appendedAt })
  }
  return { found, contested }
}

/** Returns an error if the batch is a record with its own idempotency key that was routed before the topic grew. */
export function validateRecordKeyRouting(
  { codec, featureLevel }: ProduceSessionDependencies,
  batch: Uint8Array,
  topic: TopicImage,
): ProduceRefusal | null {
  const at = topic.nextPartition === 1 ? -1 : findIdempotencyEntry(batch, 0)
  if (at < 0 || !hasFeature(featureLevel, 'recordIdempotency')) return null
  const { partitionCount, digest } = readIdempotencyEntry(batch, at)
  const isStale = partitionCount < topic.nextPartition && digest === recordKeyDigest(codec)
  return isStale ? { kind: 'topic-resizing', topic: topic.name } : null
}

/** A repeat may have any content, so the digest is constant. Version 0.3.0 stored SQS deduplication ids with this value. */
function recordKeyDigest(codec: Codec): bigint {
  return codec.xxHash64(NO_BYTES, codec.xxHash64(NO_BYTES, 0n))
}

/** All writers share one namespace, except that a ticket must not be able to suppress the records of other users. */
function scopeOf({ author }: ProduceRequest): string {
  if (!author?.ticket) return '\0'
  const { keys, tags } = author.ticket
  return `\0${JSON.stringify([author.writerName, keys && [...keys].sort(), tags && [...tags].sort()])}`
}
