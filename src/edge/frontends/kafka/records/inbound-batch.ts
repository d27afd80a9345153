// Converts a producer's Kafka batch to stored batches. A batch that exceeds the limits of one stored batch is split into
// parts. The split depends only on the records, so the parts of a retry have the same sequence numbers.

import {
  assert,
  KAFKA_SEQUENCES,
  limits,
  type TimeSlicer,
  WeightedSemaphore,
} from '../../../../core/foundation/base/index.ts'
import type { TopicConfig } from '../../../../core/cluster/metadata/index.ts'
import type { Codec } from '../../../../core/foundation/ports/index.ts'
import {
  BATCH_HEADER_BYTES,
  BatchBuilder,
  type BatchCompression,
  recordCountOf,
  withCompressedRecords,
  type HashSlotToPartitionTable,
  type RecordFieldSpans,
} from '../../../../core/storage/record/index.ts'
import { findRecordFault } from '../../../operations/index.ts'
import { recycleBuffer, takeBuffer } from '../protocol/buffer-pool.ts'
import { Failure, RecordFailure, type RecordFault } from '../protocol/errors.ts'
import {
  BatchField,
  checksumOf,
  getInt64,
  KAFKA_CODECS,
  KAFKA_MAGIC,
  KafkaAttribute,
  type KafkaCodec,
  viewOf,
} from './batch-format.ts'
import { Decompressor } from './decompression.ts'
import { LONG_VALUE, RecordParser } from './record-parser.ts'

/** Each conversion in progress holds buffers of several times `KAFKA_BATCH_BYTES_MAX`. */
const CONCURRENT_CONVERSIONS_MAX = 3
/** A response names at most this many invalid records of a batch. */
const RECORD_FAULTS_MAX = 100
const STEP_BYTES = 8 * 1024
/** A header can take far longer than its few bytes suggest, so it counts as this many more. */
const HEADER_COST_BYTES = 16
const COPY_STEP_BYTES = 512 * 1024
/** zstd compresses this much at level 1 in about three milliseconds. Larger parts use another thread. */
const SYNC_COMPRESSION_BYTES_MAX = 1024 * 1024
const TOO_LARGE = new Failure(
  'MESSAGE_TOO_LARGE',
  `A batch can have at most ${limits.KAFKA_BATCH_RECORDS_MAX} records and ${limits.KAFKA_BATCH_BYTES_MAX} ` +
    'uncompressed bytes. Lower the batch size of the producer.',
)

/** A batch whose header and checksum are valid. */
export interface InboundBatch {
  readonly codec: KafkaCodec
  readonly recordCount: number
  readonly firstTimestamp: number
  readonly isTransactional: boolean
  readonly producer: ProducerFields | null
  readonly records: Uint8Array
}

export interface ProducerFields {
  readonly producerId: number
  readonly producerEpoch: number
  readonly baseSequence: number
  /** The attributes of the stored batch. */
  readonly attributes?: number
}

export interface ConversionConfig extends Pick<TopicConfig, 'cleanup' | 'compression' | 'recordBytesMax'> {
  /** Set if the topic has a Kafka partitioner. Only an index requires each key to be in its partition. */
  readonly placement?:
    { readonly slots: HashSlotToPartitionTable; readonly partition: number; readonly isRequired: boolean } | undefined
}

/** Validates the records field of a produce request, which must be exactly one batch. */
export function readInboundBatch(bytes: Uint8Array | null): InboundBatch | Failure {
  if (bytes === null || bytes.length < BatchField.records || bytes[BatchField.magic] !== KAFKA_MAGIC)
    return new Failure('INVALID_RECORD', 'The request needs a record batch of version 2, as of Kafka 0.11')
  if (bytes.length > limits.KAFKA_BATCH_BYTES_MAX) return TOO_LARGE
  const view = viewOf(bytes)
  if (view.getInt32(BatchField.length) !== bytes.length - BatchField.leaderEpoch)
    return new Failure('INVALID_RECORD', 'The request must have exactly one complete batch for each partition')
  if (view.getInt32(BatchField.checksum) !== checksumOf(bytes))
    return new Failure('CORRUPT_MESSAGE', 'The checksum of the batch does not match')
  const attributes = view.getInt16(BatchField.attributes)
  if (attributes & KafkaAttribute.control) return new Failure('INVALID_RECORD', 'Control batches are not accepted')
  const codec = KAFKA_CODECS.at(attributes & KafkaAttribute.codec)
  if (codec === undefined) return new Failure('UNSUPPORTED_COMPRESSION_TYPE')
  const recordCount = view.getInt32(BatchField.recordCount)
  if (recordCount < 1 || recordCount !== view.getInt32(BatchField.lastOffsetDelta) + 1)
    return new Failure('INVALID_RECORD', `The record count ${recordCount} does not match the offsets of the batch`)
  if (recordCount > limits.KAFKA_BATCH_RECORDS_MAX) return TOO_LARGE
  const producerId = getInt64(view, BatchField.producerId)
  const producerEpoch = view.getInt16(BatchField.producerEpoch)
  const baseSequence = view.getInt32(BatchField.baseSequence)
  if (producerId >= 0 && (producerEpoch < 0 || baseSequence < 0))
    return new Failure('INVALID_RECORD', 'A batch with a producer id needs an epoch and a sequence number')
  return {
    codec,
    recordCount,
    firstTimestamp: getInt64(view, BatchField.firstTimestamp),
    isTransactional: (attributes & KafkaAttribute.transactional) !== 0,
    producer: producerId < 0 ? null : { producerId, producerEpoch, baseSequence },
    records: bytes.subarray(BatchField.records),
  }
}

interface ConvertedBatch {
  /** The stored batches, in a new buffer. They need no further validation. */
  readonly stored: Uint8Array
  /** Whether the last record has a key. */
  readonly isKeyed: boolean
  /** Whether that key belongs to another partition. */
  readonly isMisplaced: boolean
}

/** Runs the conversions of all connections, a few at a time. */
export class InboundConverterPool {
  readonly #codec: Codec
  readonly #turns = new WeightedSemaphore('Kafka conversions', CONCURRENT_CONVERSIONS_MAX)
  readonly #idle: InboundConverter[] = []

  constructor(codec: Codec) {
    this.#codec = codec
  }

  /** Calls `onExpanded` with the bytes that decompression has added, also if the batch is then refused. */
  async convert(
    batch: InboundBatch,
    config: ConversionConfig,
    slices: TimeSlicer,
    onExpanded?: (bytes: number) => void,
  ): Promise<ConvertedBatch | Failure> {
    if (!this.#turns.tryTake(1)) await this.#turns.wait(1).taken
    const converter = this.#idle.pop() ?? new InboundConverter(this.#codec)
    try {
      return await converter.convert(batch, config, slices, onExpanded)
    } finally {
      this.#idle.push(converter)
      this.#turns.release(1)
    }
  }
}

/** The state of one conversion. Until the first fault, the records below `index` are in `parts` or in the builder. */
interface Conversion {
  readonly batch: InboundBatch
  readonly config: ConversionConfig
  readonly compression: BatchCompression
  readonly parser: RecordParser
  readonly parts: Uint8Array[]
  readonly faults: RecordFault[]
  index: number
}

class InboundConverter {
  readonly #codec: Codec
  readonly #builder: BatchBuilder
  readonly #decompressor = new Decompressor()

  constructor(codec: Codec) {
    this.#codec = codec
    this.#builder = new BatchBuilder(codec)
  }

  async convert(
    batch: InboundBatch,
    config: ConversionConfig,
    slices: TimeSlicer,
    onExpanded?: (bytes: number) => void,
  ): Promise<ConvertedBatch | Failure> {
    const { codec } = batch
    const records = codec === 'none' ? batch.records : await this.#decompressor.decompress(codec, batch.records, slices)
    const bytes = typeof records === 'string' ? limits.KAFKA_BATCH_BYTES_MAX : records.length
    if (bytes > batch.records.length) onExpanded?.(bytes - batch.records.length)
    if (records === 'too-large') return TOO_LARGE
    if (records === 'corrupt') return new Failure('INVALID_RECORD', `The records cannot be decompressed with ${codec}`)
    const parser = new RecordParser(records, batch.firstTimestamp, this.#codec)
    const parts: Uint8Array[] = []
    const compression = config.compression !== 'producer' ? config.compression : codec === 'none' ? 'none' : 'zstd'
    const faults: RecordFault[] = []
    const conversion = { batch, config, compression, parser, parts, faults, index: 0 }
    this.#builder.clear()
    // The checksum or the decompression may have used up the slice.
    if (records.length > COPY_STEP_BYTES) await slices.pause()
    for (;;) {
      const obstacle = this.#convertSome(conversion)
      if (obstacle === LONG_VALUE) await parser.scanLongValue(slices)
      else if (obstacle !== null) return obstacle
      if (conversion.index === batch.recordCount) break
      await slices.pause()
    }
    if (faults.length > 0) return new RecordFailure(faults)
    if (parser.at !== records.length) return new Failure('INVALID_RECORD', 'Extra bytes follow the last record')
    this.#finishPart(conversion)
    const storedCount = parts.reduce((sum, part) => sum + recordCountOf(part, 0), 0)
    assert(storedCount === batch.recordCount, 'the parts of a Kafka batch have exactly its records')

    for (let i = 0; i < parts.length && compression !== 'none'; i++) {
      await slices.pause()
      parts[i] = await this.#compress(parts[i], compression)
    }
    const stored = parts.length === 1 ? parts[0] : await joinParts(parts, slices)
    // All parts are appended in one step, which should not start at the end of a slice.
    if (stored.length > COPY_STEP_BYTES) await slices.pause()
    return { stored, isKeyed: parser.record.keyStart >= 0, isMisplaced: isMisplaced(config, parser.record) }
  }

  #convertSome(conversion: Conversion): Failure | typeof LONG_VALUE | null {
    const { batch, parser, config, faults } = conversion
    const { record } = parser
    for (
      let end = parser.at + STEP_BYTES;
      parser.at < end && conversion.index < batch.recordCount;
      conversion.index++
    ) {
      const { index } = conversion
      const text = parser.next()
      if (text === LONG_VALUE) return text
      if (text !== null) return new RecordFailure([...faults, { error: 'INVALID_RECORD', index, text }])
      end -= HEADER_COST_BYTES * record.headerCount
      const unfit = findRecordFault(config, record)
      const fault = unfit === 'key-required' ? KEY_REQUIRED : findKafkaFault(config, record)
      if (fault !== null && faults.push({ ...fault, index }) === RECORD_FAULTS_MAX) return new RecordFailure(faults)
      if (faults.length > 0) continue
      if (unfit === 'record-too-large') {
        const message = `Record ${index} has ${record.payloadBytes} bytes, but the topic allows ${config.recordBytesMax}`
        return new Failure('MESSAGE_TOO_LARGE', message)
      }
      while (!this.#builder.add(record, 0)) {
        this.#finishPart(conversion)
        if (conversion.parts.length === limits.KAFKA_BATCH_PARTS_MAX) return TOO_LARGE
      }
    }
    return null
  }

  #finishPart({ batch: { producer }, compression, parts, index }: Conversion): void {
    const first = index - this.#builder.recordCount
    const fields = producer && { ...producer, baseSequence: (producer.baseSequence + first) % KAFKA_SEQUENCES }
    parts.push(this.#builder.finish(fields ?? {}, compression === 'none' ? null : { take: takeBuffer }))
  }

  async #compress(part: Uint8Array, compression: Exclude<BatchCompression, 'none'>): Promise<Uint8Array> {
    const records = part.subarray(BATCH_HEADER_BYTES)
    const compressed =
      compression === 'zstd' && records.length <= SYNC_COMPRESSION_BYTES_MAX
        ? Bun.zstdCompressSync(records, { level: 1 })
        : await this.#codec.compressAsync(compression, records)
    const stored = withCompressedRecords(part, compressed, this.#codec, compression)
    if (stored !== part) recycleBuffer(part)
    return stored
  }
}

const KEY_REQUIRED = { error: 'INVALID_RECORD', text: 'has no key, but the topic is compacted' } as const

function findKafkaFault(config: ConversionConfig, record: RecordFieldSpans): Omit<RecordFault, 'index'> | null {
  if (record.timestamp < limits.TIMESTAMP_MS_MIN || record.timestamp > limits.TIMESTAMP_MS_MAX)
    return { error: 'INVALID_TIMESTAMP', text: 'has a timestamp outside the years 0000 to 9999' }
  if (!config.placement?.isRequired || !isMisplaced(config, record)) return null
  const { partitioner } = config.placement.slots
  return {
    error: 'POLICY_VIOLATION',
    text: `has a key of another partition, but the topic has a key index. Use the partitioner ${partitioner}.`,
  }
}

function isMisplaced({ placement }: ConversionConfig, { key, keyStart, keyEnd }: RecordFieldSpans): boolean {
  return (
    placement !== undefined &&
    keyStart >= 0 &&
    placement.slots.partitionOfKey(key, keyStart, keyEnd) !== placement.partition
  )
}

async function joinParts(parts: readonly Uint8Array[], slices: TimeSlicer): Promise<Uint8Array> {
  const joined = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const part of parts) {
    for (let from = 0; from < part.length; from += COPY_STEP_BYTES) {
      await slices.pause()
      joined.set(part.subarray(from, from + COPY_STEP_BYTES), at + from)
    }
    at += part.length
  }
  return joined
}
