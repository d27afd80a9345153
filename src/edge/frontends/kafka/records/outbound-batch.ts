// Writes stored records as Kafka batches. Consecutive stored batches share a Kafka batch, which has no producer id and
// ends at its last record.

import {
  readVarint,
  varintBytes,
  varintEnd,
  writeVarint,
  zigzag,
  type TimeSlicer,
} from '../../../../core/foundation/base/index.ts'
import type { Codec } from '../../../../core/foundation/ports/index.ts'
import { ClientRecordValidator, RecordAttribute, type RecordFieldSpans } from '../../../../core/storage/record/index.ts'
import { recycleBuffer, shortenBuffer, takeBuffer } from '../protocol/buffer-pool.ts'
import {
  BatchField,
  copyBytes,
  KAFKA_CODECS,
  KAFKA_MAGIC,
  sealBatch,
  setInt64,
  viewOf,
  KafkaAttribute,
} from './batch-format.ts'
import {
  BASE64_SUFFIX,
  type ByteRange,
  bytesOf,
  isJsonString,
  isText,
  mayBeSpecialName,
  NULL_VALUE_HEADER,
  startsLikeContainer,
  textOf,
  unescapeHeader,
  VALUE_TYPE_HEADER,
  writeText,
} from './record-mapping.ts'
import { isLongJsonLine } from './long-json.ts'
import { copyPlainHeaders, measurePlainHeaders } from './plain-headers.ts'
import { decodeBase64, SHORT_BASE64_BYTES_MAX } from './short-base64.ts'

/** The zigzag form of the length -1. */
const NULL_LENGTH = 1
/** Some clients read the deltas of a record as 32-bit integers. */
export const DELTA_MAX = 2 ** 30
/** An upper bound on the bytes that one record adds to its key, value and headers, even if it starts a batch. */
export const RECORD_OVERHEAD_BYTES_MAX = 128
/** The size of a chunk, unless one record needs more. It is still in the processor's cache when its checksum is computed. */
const CHUNK_BYTES = 288 * 1024
/** The cost of each part of a conversion, in bytes that could be copied instead. */
const Work = { record: 256, header: 256, escape: 4096, parsedByte: 8 } as const
const encoder = new TextEncoder()
const decoded = new Uint8Array(SHORT_BASE64_BYTES_MAX)

/** The header fields of a Kafka batch. */
interface BatchSummary {
  baseOffset: number
  lastOffset: number
  leaderEpoch: number
  firstTimestamp: number
  maxTimestamp: number
  recordCount: number
}

/** A large text value, unquoted if it is stored as a JSON string. */
export interface LargeText {
  readonly value: Uint8Array
  readonly looksLikeJson: boolean
}

/** Does the slow part of converting a large record in advance. Returns null if the record needs none. */
export async function prepareLargeText(record: RecordFieldSpans, slices: TimeSlicer): Promise<LargeText | null> {
  if (record.attributes === RecordAttribute.json) {
    if (!isJsonString(record)) return null
    setValue(record, unquote(record))
    await slices.pause()
  }
  const value = record.value.subarray(record.valueStart, record.valueEnd)
  return { value, looksLikeJson: startsLikeContainer(record) && (await isLongJsonLine(value, slices)) }
}

function unquote({ value, valueStart, valueEnd }: RecordFieldSpans): Uint8Array {
  return encoder.encode(JSON.parse(textOf(value, valueStart, valueEnd)) as string)
}

function setValue(record: RecordFieldSpans, value: Uint8Array): void {
  record.value = value
  record.valueStart = 0
  record.valueEnd = value.length
}

/** All fetches share a writer, so each must call `take` before it yields. */
export class OutboundBatchWriter {
  /** The cost of the conversions since `take`. See `Work`. */
  work = 0
  /** Whether the timestamps of the open batch are append times. All records of such a batch have the same one. */
  #hasAppendTimes = false
  /** The output is these chunks, which have `#chunkedBytes`, followed by `#bytes` up to `#at`. */
  #chunks: Uint8Array[] = []
  #chunkedBytes = 0
  #bytes = takeBuffer(CHUNK_BYTES)
  #at = 0
  #open: (BatchSummary & { readonly start: number }) | null = null
  /** The encoded headers of the current record. For plain headers, only their size and count are set. */
  #headers = new Uint8Array(1024)
  #headersEnd = 0
  #headerCount = 0
  #isValueNull = false
  readonly #validator: ClientRecordValidator

  constructor(codec: Codec) {
    this.#validator = new ClientRecordValidator(new Uint8Array(0), codec, Infinity)
  }

  /** The number of bytes written since `take`. */
  get length(): number {
    return this.#chunkedBytes + this.#at
  }

  /** Adds a record, whose fields it may change. `appendedAt` replaces its timestamp. */
  add(
    record: RecordFieldSpans,
    leaderEpoch: number,
    appendedAt: number | null = null,
    text: LargeText | null = null,
  ): void {
    if (this.#hasAppendTimes !== (appendedAt !== null)) this.#closeBatch()
    this.#hasAppendTimes = appendedAt !== null
    if (appendedAt !== null) record.timestamp = appendedAt
    this.#isValueNull = (record.attributes & RecordAttribute.tombstone) !== 0
    this.#headersEnd = 0
    this.#headerCount = 0
    const mayChangeType = (record.attributes === RecordAttribute.json) !== startsLikeContainer(record)
    const plainBytes = record.headerCount > 0 && !mayChangeType ? measurePlainHeaders(record) : -1
    if (plainBytes >= 0) {
      this.#headersEnd = plainBytes
      this.#headerCount = record.headerCount
    } else if (record.headerCount > 0) this.#encodeHeaders(record)
    if (mayChangeType) this.#preserveValueType(record, text)
    const { keyStart, keyEnd, valueStart, valueEnd } = record
    const contentBytes = keyEnd - keyStart + valueEnd - valueStart + this.#headersEnd
    const bytesMax = contentBytes + RECORD_OVERHEAD_BYTES_MAX
    if (this.#at + bytesMax > this.#bytes.length) this.#startChunk(Math.max(CHUNK_BYTES, bytesMax))
    this.work += Work.record + Work.header * record.headerCount + contentBytes

    const batch = this.#batchFor(record, leaderEpoch)
    batch.recordCount++
    batch.lastOffset = record.offset
    if (record.timestamp > batch.maxTimestamp) batch.maxTimestamp = record.timestamp
    const timestampDelta = zigzag(record.timestamp - batch.firstTimestamp)
    const offsetDelta = (record.offset - batch.baseOffset) << 1
    const keyLength = keyStart < 0 ? NULL_LENGTH : (keyEnd - keyStart) << 1
    const valueLength = this.#isValueNull ? NULL_LENGTH : (valueEnd - valueStart) << 1
    const headerCount = this.#headerCount << 1
    const lengthsBytes = varintBytes(keyLength) + varintBytes(valueLength) + varintBytes(headerCount)
    const recordBytes = 1 + varintBytes(timestampDelta) + varintBytes(offsetDelta) + lengthsBytes + contentBytes

    const bytes = this.#bytes
    let at = writeVarint(bytes, this.#at, recordBytes << 1)
    bytes[at++] = 0
    at = writeVarint(bytes, at, timestampDelta)
    at = writeVarint(bytes, at, offsetDelta)
    at = copyBytes(bytes, writeVarint(bytes, at, keyLength), record.key, keyStart, keyEnd)
    at = copyBytes(bytes, writeVarint(bytes, at, valueLength), record.value, valueStart, valueEnd)
    at = writeVarint(bytes, at, headerCount)
    this.#at =
      plainBytes >= 0 ? copyPlainHeaders(bytes, at, record) : copyBytes(bytes, at, this.#headers, 0, this.#headersEnd)
  }

  /** Returns the written batches in recyclable chunks, and empties the writer. */
  take(): Uint8Array[] {
    if (this.#at > 0) this.#startChunk(CHUNK_BYTES)
    const chunks = this.#chunks
    this.#chunks = []
    this.#chunkedBytes = 0
    this.work = 0
    return chunks
  }

  #batchFor({ offset, timestamp }: RecordFieldSpans, leaderEpoch: number): BatchSummary {
    const open = this.#open
    if (
      open?.leaderEpoch === leaderEpoch &&
      offset - open.baseOffset < DELTA_MAX &&
      Math.abs(timestamp - open.firstTimestamp) < (this.#hasAppendTimes ? 1 : DELTA_MAX)
    )
      return open
    return this.#openBatch(offset, timestamp, leaderEpoch)
  }

  #openBatch(offset: number, timestamp: number, leaderEpoch: number): BatchSummary {
    this.#closeBatch()
    this.#open = {
      start: this.#at,
      baseOffset: offset,
      lastOffset: offset,
      leaderEpoch,
      firstTimestamp: timestamp,
      maxTimestamp: timestamp,
      recordCount: 0,
    }
    this.#at += BatchField.records
    return this.#open
  }

  #closeBatch(): void {
    if (this.#open !== null)
      writeBatchHeader(
        this.#bytes.subarray(this.#open.start, this.#at),
        this.#open,
        this.#hasAppendTimes ? KafkaAttribute.appendTime : 0,
      )
    this.#open = null
  }

  /** Unquotes a JSON string, and declares the type of a value that would otherwise be stored with another type. */
  #preserveValueType(record: RecordFieldSpans, text: LargeText | null): void {
    this.work += Work.escape + Work.parsedByte * (record.valueEnd - record.valueStart)
    if (record.attributes === RecordAttribute.json) {
      if (!isJsonString(record)) return this.#addHeader(VALUE_TYPE_HEADER, bytesOf('json'))
      setValue(record, text?.value ?? unquote(record))
    }
    if (text?.looksLikeJson ?? (startsLikeContainer(record) && this.#validator.validateJson(record) === null))
      this.#addHeader(VALUE_TYPE_HEADER, bytesOf('text'))
  }

  #encodeHeaders(record: RecordFieldSpans): void {
    const { headers, headersStart, headersEnd } = record
    const bytesMax = 2 * (headersEnd - headersStart) + RECORD_OVERHEAD_BYTES_MAX
    if (bytesMax > this.#headers.length) this.#headers = new Uint8Array(bytesMax)
    for (let i = 0, at = headersStart; i < record.headerCount; i++) {
      const nameEnd = readVarint(headers, at, headersEnd) + varintEnd
      const nameStart = varintEnd
      at = readVarint(headers, nameEnd, headersEnd) + varintEnd
      const valueStart = varintEnd
      if (!mayBeSpecialName(headers, nameStart, nameEnd)) {
        this.#addHeaderField(headers, nameStart, nameEnd)
        this.#addHeaderField(headers, valueStart, at)
        this.#headerCount++
        continue
      }
      this.work += Work.parsedByte * (at - nameStart)
      if (this.#tryAddBinaryHeader(headers, nameStart, nameEnd, valueStart, at)) continue
      this.work += Work.escape
      const name = textOf(headers, nameStart, nameEnd)
      if (name === NULL_VALUE_HEADER && record.keyStart < 0 && record.valueEnd === record.valueStart)
        this.#isValueNull = true
      else this.#addHeader(...unescapeHeader(name, textOf(headers, valueStart, at)))
    }
  }

  /** The usual case of `unescapeHeader`, without strings: a short binary value with an ordinary name. */
  #tryAddBinaryHeader(bytes: Uint8Array, nameStart: number, nameEnd: number, start: number, end: number): boolean {
    const suffixAt = nameEnd - BASE64_SUFFIX.length
    if (suffixAt < nameStart || end - start > SHORT_BASE64_BYTES_MAX) return false
    for (let i = 0; i < BASE64_SUFFIX.length; i++) if (bytes[suffixAt + i] !== BASE64_SUFFIX[i]) return false
    const length = decodeBase64(decoded, bytes, start, end)
    if (length < 0 || isText(decoded, 0, length) || mayBeSpecialName(bytes, nameStart, suffixAt)) return false
    this.#addHeaderField(bytes, nameStart, suffixAt)
    this.#addHeaderField(decoded, 0, length)
    this.#headerCount++
    return true
  }

  #addHeader(name: string, value: ByteRange | null): void {
    const at = writeVarint(this.#headers, this.#headersEnd, Buffer.byteLength(name) << 1)
    this.#headersEnd = writeText(this.#headers, at, name)
    if (value === null) this.#headers[this.#headersEnd++] = NULL_LENGTH
    else this.#addHeaderField(value.bytes, value.start, value.end)
    this.#headerCount++
  }

  #addHeaderField(from: Uint8Array, start: number, end: number): void {
    const at = writeVarint(this.#headers, this.#headersEnd, (end - start) << 1)
    this.#headersEnd = copyBytes(this.#headers, at, from, start, end)
  }

  #startChunk(capacity: number): void {
    this.#closeBatch()
    const [bytes, length] = [this.#bytes, this.#at]
    this.#chunkedBytes += length
    this.#at = 0
    // A chunk is charged by its length, so a short one must not keep the whole buffer.
    if (length > 0.75 * bytes.length) this.#chunks.push(shortenBuffer(bytes, length))
    else {
      const copy = takeBuffer(length)
      copyBytes(copy, 0, bytes, 0, length)
      if (length > 0) this.#chunks.push(copy)
      if (capacity === bytes.length) return
      recycleBuffer(bytes)
    }
    this.#bytes = takeBuffer(capacity)
  }
}

/** Compressing a smaller batch saves less than it costs. */
const COMPRESSED_BYTES_MIN = 1024

/** Compresses each of the Kafka batches in `bytes` off the event loop, unless that saves nothing. */
export async function compressBatches(bytes: Uint8Array, name: 'gzip' | 'zstd', codec: Codec): Promise<Uint8Array[]> {
  const batches: Uint8Array[] = []
  for (let at = 0; at < bytes.length;) {
    let batch = bytes.subarray(at, at + BatchField.leaderEpoch + viewOf(bytes).getInt32(at + BatchField.length))
    at += batch.length
    const records = batch.subarray(BatchField.records)
    const compressed = records.length < COMPRESSED_BYTES_MIN ? records : await codec.compressAsync(name, records)
    if (compressed.length < records.length) {
      batch = Buffer.concat([batch.subarray(0, BatchField.records), compressed])
      const view = viewOf(batch)
      view.setInt16(BatchField.attributes, view.getInt16(BatchField.attributes) | KAFKA_CODECS.indexOf(name))
      sealBatch(batch)
    }
    batches.push(batch)
  }
  return batches
}

/** Completes a batch whose records have been written. */
export function writeBatchHeader(batch: Uint8Array, summary: BatchSummary, attributes = 0): void {
  const view = viewOf(batch)
  setInt64(view, BatchField.baseOffset, summary.baseOffset)
  view.setInt32(BatchField.leaderEpoch, summary.leaderEpoch)
  batch[BatchField.magic] = KAFKA_MAGIC
  view.setInt16(BatchField.attributes, attributes)
  view.setInt32(BatchField.lastOffsetDelta, summary.lastOffset - summary.baseOffset)
  setInt64(view, BatchField.firstTimestamp, summary.firstTimestamp)
  setInt64(view, BatchField.maxTimestamp, summary.maxTimestamp)
  batch.fill(0xff, BatchField.producerId, BatchField.recordCount)
  view.setInt32(BatchField.recordCount, summary.recordCount)
  sealBatch(batch)
}
