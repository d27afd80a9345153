// Encodes stored batches as JSON records and appends them to a response. The formats are:
//
//   records          {topic?, partition, offset, timestamp, appendedAt, key?, value, headers?, tags?, ttlMs?},
//                    separated by commas
//   ndjson-records   the same objects, one per line
//   ndjson-values    only the value, one JSON text per line; a tombstone is null
//   cloudevents      CloudEvents in the JSON event format, separated by commas; requires `topic`
//
// JSON values are copied as stored, so numbers keep all their digits. Other values become strings if they are UTF-8,
// and otherwise base64 (`valueBase64`, `keyBase64`, or the line `{"valueBase64":"…"}`). Control batches, and batches
// without a requested tag, are skipped without decompression. Batch checksums must already be verified.

import { readVarint, varintEnd, limits } from '../../../core/foundation/base/index.ts'
import type { Codec } from '../../../core/foundation/ports/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  BATCH_HEADER_BYTES,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  findMetaEntry,
  inflateRecordsAsync,
  isControlBatch,
  needsAsyncInflate,
  createInt32ViewForJsonScan,
  lastOffsetOf,
  metaBytesOf,
  MetaEntryType,
  RecordAttribute,
  RecordReader,
  type RecordFieldSpans,
  recordsBytesOf,
  type TagBitmask,
  TagReader,
  ttlMsOf,
  hasOneLargeRecord,
} from '../../../core/storage/record/index.ts'
import { writeCloudEvent } from './cloud-event-writer.ts'
import { type ByteWriter, copyBytes } from './byte-writer.ts'
import { skipPlainAscii, writeJsonStringContent, writeBase64Content, escapeLargeText } from './json-string.ts'
import type { RecordMatcher } from './record-match.ts'
import { RecordJsonPrefixCache } from './record-prefix.ts'
import { TagFieldEncoder } from './tag-field-encoder.ts'
import { extendToWordStart } from './plain-bytes.ts'
import { JsonPrescan } from './prescan.ts'
import { waitForParseTurn } from '../parse-turns.ts'

export interface RecordsWriteOptions {
  form: 'records' | 'ndjson-records' | 'ndjson-values' | 'cloudevents'
  /** The topic to include in each record, or null to omit the field. */
  topic: string | null
  partition: number
  fromOffset: number
  /** The exclusive end offset, or `Infinity` for no limit. */
  untilOffset: number
  recordsMax: number
  /** Maximum bytes to append. The first record of a response is written even if it is larger. */
  bytesMax: number
  /** The number of records already in the response. */
  recordsBefore: number
  /** Only records with one of these tags are written. Null disables the filter. */
  wantedTags: ReadonlySet<string> | null
  /**
   * Limit on the number of decompressed bytes. Once it is reached, no new batch is started. The caller then yields to
   * the event loop and resumes at `nextOffset`.
   */
  inflatedBytesMax: number
  /**
   * Returns extra JSON fields for a record, each preceded by a comma, or null to skip the record. The fields are not
   * written in `ndjson-values`. The result is used only until the next call.
   */
  extraFields?: (offset: number) => Uint8Array | null
  /** Values larger than this are replaced by their size and a prefix. Does not apply to `ndjson-values`. */
  previewBytes?: number
  /** Writes text that is not JSON as `valueBase64` too, so that producing the record stores the same bytes. */
  keepsBytes?: boolean
  /** Only records that match this search are written. Null or absent disables the filter. */
  match?: RecordMatcher | null
  /** The result of `inflate` for one of the batches, or null. Only if this is absent is large text escaped in one step. */
  inflated?: InflatedBatch | null | undefined
}

/** A large batch whose slow work was done off the event loop or in steps. */
export interface InflatedBatch {
  readonly batch: Uint8Array
  readonly baseOffset: number
  /** The decompressed records, or null if decompression failed. */
  readonly records: Uint8Array | null
  /** The prescan of the batch's only value, for a search by pointer. */
  readonly prescan?: JsonPrescan
  /** The result of `escapeLargeText` for the batch's only value. */
  readonly text?: Uint8Array | null
}

export interface RecordsWriteResult {
  /** The offset at which to resume, after all written and skipped records. */
  nextOffset: number
  recordCount: number
  /** True if a record or byte limit was reached, so the batches may contain more records. */
  isFull: boolean
  /** Bytes decompressed, including those of skipped records. This measures work that the stored size does not show. */
  inflatedBytes: number
  /** If the batch at `nextOffset` is corrupt, its exclusive end offset. Otherwise -1. */
  corruptUntilOffset: number
  /**
   * A copy of the batch at `nextOffset`, if it is too large to process in one step. The caller prepares it
   * with `inflate` and passes the result to the next `write` call.
   */
  largeBatch: Uint8Array | null
}

const encoder = new TextEncoder()
const KEY = encoder.encode(',"key":"')
const KEY_BASE64 = encoder.encode(',"keyBase64":"')
const VALUE = encoder.encode(',"value":')
const TEXT_VALUE = encoder.encode(',"value":"')
const VALUE_BASE64 = encoder.encode(',"valueBase64":"')
const TOMBSTONE = encoder.encode(',"tombstone":true')
const VALUE_BYTES = encoder.encode(',"valueBytes":')
const PREVIEW = encoder.encode(',"valuePreview":"')
const PREVIEW_BASE64 = encoder.encode(',"valuePreviewBase64":"')
const HEADERS = encoder.encode(',"headers":{')
const NULL = encoder.encode('null')
const BASE64_LINE = encoder.encode('{"valueBase64":"')
const QUOTE = 0x22
const COMMA = 0x2c
const COLON = 0x3a
const CLOSE_OBJECT = 0x7d
const LINE_FEED = 0x0a

/**
 * Encodes stored batches as JSON. It reuses its buffers, so one instance serves any number of responses, one at a time.
 */
export class RecordsJsonWriter {
  readonly #codec: Codec
  readonly #reader = new RecordReader()
  readonly #prefix = new RecordJsonPrefixCache()
  readonly #tagFields = new TagFieldEncoder()
  /** The buffer that contains the current record's value, and its 32-bit view. Most records of a batch share it. */
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)
  #out!: ByteWriter
  #options!: RecordsWriteOptions
  #extraFields: Uint8Array | null = null
  /** The encoded `ttlMs` field for the records of the current batch, or null if it has no TTL. */
  #ttl: Uint8Array | null = null
  #lengthMax = 0
  #previewBytes = Infinity
  #recordCount = 0
  #nextOffset = 0
  #isFull = false
  /** Set if a record's headers are not UTF-8. Producers cannot store such headers, so this indicates corruption. */
  #isCorrupt = false
  #inflatedBytes = 0
  #largeBatch: Uint8Array | null = null
  /** The result of `inflate` for the current batch, or null. */
  #prepared: InflatedBatch | null = null

  constructor(codec: Codec) {
    this.#codec = codec
  }

  /** Decompresses a batch off the event loop, escapes a large text, and prescans a large value for `match`. */
  async inflate(batch: Uint8Array, match: RecordMatcher | null = null): Promise<InflatedBatch> {
    const baseOffset = baseOffsetOf(batch, 0)
    const records = needsAsyncInflate(batch, 0)
      ? await inflateRecordsAsync(batch, 0, this.#codec)
      : batch.subarray(BATCH_HEADER_BYTES + metaBytesOf(batch, 0))
    if (!(records instanceof Uint8Array)) return { batch, baseOffset, records: null }
    const inflated = { batch, baseOffset, records }
    const reader = new RecordReader()
    const record = hasOneLargeRecord(batch, 0) && reader.open(batch, 0, this.#codec, records) ? reader.next() : null
    if (record === null) return inflated
    await waitForParseTurn()
    const value = record.value.subarray(record.valueStart, record.valueEnd)
    if ((record.attributes & RecordAttribute.json) === 0)
      return { ...inflated, text: await escapeLargeText(value, this.#codec) }
    return match?.steps ? { ...inflated, prescan: await JsonPrescan.of(value, [match.steps]) } : inflated
  }

  /**
   * Appends the selected records to `out`. `stored` must be complete batches in offset order, as returned by a
   * partition read.
   */
  write(out: ByteWriter, stored: Uint8Array, options: RecordsWriteOptions): RecordsWriteResult {
    this.#out = out
    this.#options = options
    this.#lengthMax = out.length + options.bytesMax
    this.#previewBytes = options.previewBytes ?? Infinity
    this.#recordCount = 0
    this.#nextOffset = options.fromOffset
    this.#isFull = false
    this.#isCorrupt = false
    this.#inflatedBytes = 0
    this.#largeBatch = null
    this.#prefix.begin(options.topic, options.partition)
    let corruptUntilOffset = -1
    const batches = extendToWordStart(stored)
    for (
      let at = batches.length - stored.length;
      at < batches.length && !this.#isFull;
      at += batchBytesOf(batches, at)
    ) {
      if (baseOffsetOf(batches, at) >= options.untilOffset || this.#inflatedBytes >= options.inflatedBytesMax) break
      const batchEndOffset = lastOffsetOf(batches, at) + 1
      if (batchEndOffset <= this.#nextOffset) continue
      if (!isControlBatch(batches, at) && !this.#writeBatch(batches, at)) {
        corruptUntilOffset = batchEndOffset
        break
      }
      if (this.#largeBatch !== null) break
      if (!this.#isFull) this.#nextOffset = Math.min(batchEndOffset, options.untilOffset)
    }
    return {
      nextOffset: this.#nextOffset,
      recordCount: this.#recordCount,
      isFull: this.#isFull,
      inflatedBytes: this.#inflatedBytes,
      corruptUntilOffset,
      largeBatch: this.#largeBatch,
    }
  }

  /**
   * Writes one batch. Returns false if it cannot be decoded despite valid checksums. Records that were already written
   * remain in the output.
   */
  #writeBatch(batches: Uint8Array, at: number): boolean {
    const { fromOffset, untilOffset, wantedTags, form, recordsMax, extraFields, match = null } = this.#options
    const tags = tagsOf(batches, at)
    let wanted: TagBitmask | null = null
    if (wantedTags !== null) {
      if (tags === null) return true
      wanted = tags.maskOf(wantedTags)
      if (wanted.low === 0 && wanted.high === 0) return true
    }
    const reader = this.#reader
    const { inflated } = this.#options
    this.#prepared = inflated?.baseOffset === baseOffsetOf(batches, at) ? inflated : null
    if (this.#prepared !== null) {
      const { batch, records, prescan } = this.#prepared
      // A prescan applies only to the memory that it has scanned.
      if (records === null || !reader.open(prescan ? batch : batches, prescan ? 0 : at, this.#codec, records))
        return false
    } else if (needsAsyncInflate(batches, at) || (match?.steps && hasOneLargeRecord(batches, at))) {
      return this.#defer(batches, at)
    } else {
      if (compressionCodecIdOf(batches, at) !== CompressionCodecId.none)
        this.#inflatedBytes += recordsBytesOf(batches, at)
      if (!reader.open(batches, at, this.#codec)) return false
    }
    reader.skipTo(fromOffset)
    match?.beginBatch()
    const ttlMs = ttlMsOf(batches, at)
    this.#ttl = ttlMs === 0 ? null : encoder.encode(`,"ttlMs":${ttlMs}`)
    const appendedAt = appendedAtOf(batches, at)
    const keys = match?.keys ?? null
    for (let record = reader.nextCandidate(keys); record !== null; record = reader.nextCandidate(keys)) {
      if (record.offset >= untilOffset) break
      this.#extraFields = extraFields?.(record.offset) ?? null
      if (match !== null && record.value !== this.#bytes) this.#useBytes(record.value)
      const isLeftOut =
        (extraFields !== undefined && this.#extraFields === null) ||
        (match !== null && !match.matches(record, this.#words, this.#prepared?.prescan))
      if (!isLeftOut && (wanted === null || tags!.matches(reader.ordinal, wanted))) {
        if (this.#recordCount >= recordsMax) return this.#stopBefore(record.offset)
        if (record.valueEnd - record.valueStart > limits.RECORD_BYTES_MAX) {
          // Do not encode a large value only to find that it does not fit.
          if (!this.#mayFit(record)) return this.#stopBefore(record.offset)
          if (hasOneLargeRecord(batches, at) && this.#needsEscapingInSteps(record)) return this.#defer(batches, at)
        }
        const before = this.#out.length
        if (record.value !== this.#bytes) this.#useBytes(record.value)
        if (form === 'ndjson-values') this.#writeValueLine(record)
        else if (form === 'cloudevents') this.#writeEvent(record, appendedAt)
        else this.#writeRecord(record, appendedAt, tags === null ? null : this.#tagFields.of(tags, reader.ordinal))
        if (this.#out.length > this.#lengthMax && this.#recordCount + this.#options.recordsBefore > 0) {
          this.#out.length = before
          return this.#stopBefore(record.offset)
        }
        if (this.#isCorrupt) {
          this.#out.length = before
          return false
        }
        this.#recordCount++
      }
      this.#nextOffset = record.offset + 1
    }
    return !reader.isDamaged
  }

  /** Leaves a batch to the caller, which passes it to `inflate`. */
  #defer(batches: Uint8Array, at: number): true {
    // The caller frees the copy, and `slice` does not copy a `Buffer`.
    this.#largeBatch = new Uint8Array(batches.subarray(at, at + batchBytesOf(batches, at)))
    return true
  }

  #needsEscapingInSteps({ attributes, value, valueStart, valueEnd }: RecordFieldSpans): boolean {
    if (this.#options.inflated === undefined || this.#prepared !== null || this.#previewBytes !== Infinity) return false
    return (attributes & RecordAttribute.json) === 0 && this.#codec.isUtf8(value.subarray(valueStart, valueEnd))
  }

  /** Writes a value as `writeJsonStringContent` does. */
  #writeText({ value, valueStart, valueEnd }: RecordFieldSpans): boolean {
    const text = this.#prepared?.text
    if (text === undefined)
      return writeJsonStringContent(this.#out, value, valueStart, valueEnd, this.#words, this.#codec)
    if (text !== null) this.#out.append(text)
    return text !== null
  }

  #mayFit({ valueStart, valueEnd }: RecordFieldSpans): boolean {
    const bytesMin = Math.min(valueEnd - valueStart, this.#previewBytes)
    return this.#recordCount + this.#options.recordsBefore === 0 || this.#out.length + bytesMin <= this.#lengthMax
  }

  /** Stops at a limit, and leaves the record at `offset` for the next response. */
  #stopBefore(offset: number): true {
    this.#nextOffset = offset
    this.#isFull = true
    return true
  }

  #useBytes(bytes: Uint8Array): void {
    this.#bytes = bytes
    this.#words = createInt32ViewForJsonScan(bytes)
  }

  // --- records ---

  #writeRecord(record: RecordFieldSpans, appendedAt: number, tags: Uint8Array | null): void {
    const out = this.#out
    const isLine = this.#options.form === 'ndjson-records'
    const isFirst = isLine || this.#recordCount + this.#options.recordsBefore === 0
    const hasKey = record.keyStart >= 0
    const isTruncated = record.valueEnd - record.valueStart > this.#previewBytes
    const isJson = (record.attributes & RecordAttribute.json) !== 0 && !isTruncated
    const prefix = this.#prefix
    prefix.set(record.offset, record.timestamp, appendedAt, hasKey)
    const isPlain = record.headerCount === 0 && tags === null && this.#extraFields === null && this.#ttl === null
    if (isPlain && !isLine && !isTruncated && (isJson || this.#isPlainText(record))) {
      if (this.#writePlainRecord(record, isFirst ? 1 : 0, isJson)) return
    }
    out.copy(prefix.bytes, isFirst ? 1 : 0, isJson || hasKey ? prefix.length : prefix.bareLength)
    if (hasKey) this.#writeKey(record, isJson)
    if (isJson) out.copy(record.value, record.valueStart, record.valueEnd)
    else if (isTruncated) this.#writePreview(record)
    else this.#writeOtherValue(record)
    if (record.headerCount > 0) this.#writeHeaders(record)
    if (tags !== null) out.append(tags)
    if (this.#ttl !== null) out.append(this.#ttl)
    if (this.#extraFields !== null) out.append(this.#extraFields)
    out.reserve(2)
    out.bytes[out.length++] = CLOSE_OBJECT
    if (isLine) out.bytes[out.length++] = LINE_FEED
  }

  /** Whether a value that is not JSON is written as a string without escapes. */
  #isPlainText({ attributes, value, valueStart, valueEnd }: RecordFieldSpans): boolean {
    if ((attributes & RecordAttribute.tombstone) !== 0 || this.#options.keepsBytes === true) return false
    return this.#prepared === null && skipPlainAscii(value, valueStart, valueEnd, this.#words) === valueEnd
  }

  /**
   * Fast path for JSON and plain text that checks the buffer's capacity only once. If the record has a key that needs
   * escapes, it writes nothing and returns false.
   */
  #writePlainRecord(record: RecordFieldSpans, prefixStart: number, isJson: boolean): boolean {
    const out = this.#out
    const prefix = this.#prefix
    const { key, keyStart, keyEnd, value, valueStart, valueEnd } = record
    if (keyStart >= 0 && skipPlainAscii(key, keyStart, keyEnd, this.#words) !== keyEnd) return false
    out.reserve(prefix.length + keyEnd - keyStart + valueEnd - valueStart + VALUE.length + 4)
    const bytes = out.bytes
    let at = copyBytes(bytes, out.length, prefix.bytes, prefixStart, prefix.length)
    if (keyStart >= 0) {
      at = copyBytes(bytes, at, key, keyStart, keyEnd)
      bytes[at++] = QUOTE
      for (let i = 0; i < VALUE.length; i++) bytes[at++] = VALUE[i]
    }
    if (!isJson) bytes[at++] = QUOTE
    at = copyBytes(bytes, at, value, valueStart, valueEnd)
    if (!isJson) bytes[at++] = QUOTE
    bytes[at++] = CLOSE_OBJECT
    out.length = at
    return true
  }

  /** Writes the key. The output must already end with `,"key":"`. That prefix is replaced if the key needs base64. */
  #writeKey(record: RecordFieldSpans, isJson: boolean): void {
    const out = this.#out
    const { key, keyStart, keyEnd } = record
    if (!writeJsonStringContent(out, key, keyStart, keyEnd, this.#words, this.#codec)) {
      out.length -= KEY.length
      out.append(KEY_BASE64)
      writeBase64Content(out, key, keyStart, keyEnd)
    }
    if (isJson) out.append(VALUE)
  }

  #writeOtherValue(record: RecordFieldSpans): void {
    const out = this.#out
    const { value, valueStart, valueEnd } = record
    if ((record.attributes & RecordAttribute.tombstone) !== 0) {
      out.append(TOMBSTONE)
      return
    }
    out.append(TEXT_VALUE)
    if (this.#options.keepsBytes !== true && this.#writeText(record)) return
    out.length -= TEXT_VALUE.length
    out.append(VALUE_BASE64)
    writeBase64Content(out, value, valueStart, valueEnd)
  }

  #writePreview({ value, valueStart, valueEnd }: RecordFieldSpans): void {
    const out = this.#out
    out.append(VALUE_BYTES)
    out.text(String(valueEnd - valueStart))
    let end = valueStart + this.#previewBytes
    // Do not split a UTF-8 character. Continuation bytes have the form 10xxxxxx.
    while (end > valueStart && (value[end] & 0xc0) === 0x80) end--
    out.append(PREVIEW)
    if (writeJsonStringContent(out, value, valueStart, end, this.#words, this.#codec)) return
    out.length -= PREVIEW.length
    out.append(PREVIEW_BASE64)
    writeBase64Content(out, value, valueStart, valueStart + this.#previewBytes)
  }

  #writeHeaders(record: RecordFieldSpans): void {
    const out = this.#out
    const { headers, headersEnd } = record
    const words = headers === this.#bytes ? this.#words : createInt32ViewForJsonScan(headers)
    out.append(HEADERS)
    let at = record.headersStart
    for (let part = 0; part < record.headerCount * 2; part++) {
      const partBytes = readVarint(headers, at, headersEnd)
      const start = varintEnd
      at = start + partBytes
      out.reserve(2)
      if (part > 0) out.bytes[out.length++] = (part & 1) === 1 ? COLON : COMMA
      out.bytes[out.length++] = QUOTE
      if (!writeJsonStringContent(out, headers, start, at, words, this.#codec)) this.#isCorrupt = true
    }
    out.byte(CLOSE_OBJECT)
  }

  #writeEvent(record: RecordFieldSpans, appendedAt: number): void {
    const { topic, partition, recordsBefore } = this.#options
    if (this.#recordCount + recordsBefore > 0) this.#out.byte(COMMA)
    writeCloudEvent(this.#out, record, { topic: topic ?? '', partition, appendedAt }, () => this.#writeText(record))
  }

  // --- values ---

  #writeValueLine(record: RecordFieldSpans): void {
    const out = this.#out
    const { value, valueStart, valueEnd } = record
    if ((record.attributes & RecordAttribute.json) !== 0) {
      out.copy(value, valueStart, valueEnd)
    } else if ((record.attributes & RecordAttribute.tombstone) !== 0) {
      out.append(NULL)
    } else {
      out.byte(QUOTE)
      if (!this.#writeText(record)) {
        out.length--
        out.append(BASE64_LINE)
        writeBase64Content(out, value, valueStart, valueEnd)
        out.byte(CLOSE_OBJECT)
      }
    }
    out.byte(LINE_FEED)
  }
}

/** Returns a reader for the batch's tags, or null if none of its records has tags. */
function tagsOf(batches: Uint8Array, at: number): TagReader | null {
  const metaBytes = metaBytesOf(batches, at)
  if (metaBytes === 0) return null
  const metaStart = at + BATCH_HEADER_BYTES
  const tags = findMetaEntry(batches, metaStart, metaStart + metaBytes, MetaEntryType.tags)
  return tags < 0 ? null : new TagReader(batches, tags)
}
