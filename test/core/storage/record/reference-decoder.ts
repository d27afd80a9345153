// A simple reference decoder for checking batch admission and `RecordReader`. It makes one pass over a DataView and
// uses BigInt, plain objects and `JSON.parse`. It follows the layout diagram in batch.ts and shares no code with
// src/core/storage/record. It throws for any batch that a client may not send.

import { crc32, gunzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import type { PlainRecord } from './plain-record.ts'

const SENTINEL_BYTES = Buffer.from('what stands behind it')
const SENTINEL_FRAME = zstdCompressSync(SENTINEL_BYTES)
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function ensure(condition: boolean, what: string): asserts condition {
  if (!condition) throw new Error(what)
}

class Cursor {
  #at = 0
  constructor(readonly bytes: Uint8Array) {}

  take(count: number): Uint8Array {
    ensure(this.#at + count <= this.bytes.length, 'cut off')
    this.#at += count
    return this.bytes.slice(this.#at - count, this.#at)
  }

  varint(): number {
    const digits: number[] = []
    do digits.push(this.take(1)[0])
    while (digits.at(-1)! >= 128)
    ensure(digits.length === 1 || digits.at(-1) !== 0, 'longer than need be')
    const value = digits.reduceRight((sum, digit) => sum * 128n + BigInt(digit % 128), 0n)
    ensure(value < 2n ** 53n, 'beyond 2^53')
    return Number(value)
  }

  get isAtEnd(): boolean {
    return this.#at === this.bytes.length
  }
}

/** Decodes the batch that fills `bytes`. Ignores the leader header, except for the base offset. */
export function decodeWithReferenceDecoder(bytes: Uint8Array): PlainRecord[] {
  ensure(bytes.length >= 80, 'no header')
  const header = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const u16 = (at: number): number => header.getUint16(at, true)
  const u32 = (at: number): number => header.getUint32(at, true)
  const i64 = (at: number): number => Number(header.getBigInt64(at, true))
  ensure(u32(28) === bytes.length && bytes.length <= 2 * 1024 * 1024, 'batchBytes')
  ensure(u32(24) === crc32(bytes.subarray(28)), 'bodyCrc')
  ensure(bytes[32] === 1 && bytes[33] <= 2 && u16(34) === 0, 'version')
  const recordCount = u16(36)
  ensure(recordCount >= 1 && recordCount <= 10_000 && u16(38) === recordCount - 1, 'counts')
  const producerId = header.getBigUint64(56, true)
  if (producerId === 2n ** 64n - 1n) ensure(u32(64) === 0 && u32(68) === 0, 'no producer')
  else ensure(producerId < 2n ** 53n, 'producer id')
  const metaBytes = u32(76)
  ensure(80 + metaBytes <= bytes.length, 'metaBytes')
  const { tags, shared } = decodeMeta(bytes.slice(80, 80 + metaBytes), recordCount)
  const plain = inflate(bytes.slice(80 + metaBytes), bytes[33], u32(72))
  ensure(plain.length === u32(72), 'recordsBytes')

  const cursor = new Cursor(plain)
  const records: PlainRecord[] = []
  for (let ordinal = 0; ordinal < recordCount; ordinal++) {
    const body = new Cursor(cursor.take(cursor.varint()))
    const record = decodeRecord(body, i64(40), tags[ordinal])
    ensure(body.isAtEnd && record.offset === ordinal, 'record')
    records.push({ ...record, offset: i64(0) + ordinal, headers: withSharedHeaders(record.headers, shared) })
  }
  ensure(cursor.isAtEnd, 'bytes behind the records')
  ensure(records[0].timestamp === i64(40), 'firstTimestamp')
  ensure(Math.max(...records.map((record) => record.timestamp)) === i64(48), 'maxTimestamp')
  return records
}

function inflate(bytes: Uint8Array, codec: number, size: number): Uint8Array {
  if (codec === 0) return bytes
  ensure(size <= 8 * 1024 * 1024 && size <= bytes.length * (size <= 65_536 ? 1_000 : 100), 'bomb')
  if (codec === 1) return gunzipSync(bytes)
  // The decompressor accepts a final frame that is truncated or lacks its checksum. Appending a second frame exposes
  // this, because the incomplete frame then consumes part of it.
  const both = zstdDecompressSync(Buffer.concat([bytes, SENTINEL_FRAME]))
  ensure(both.subarray(-SENTINEL_BYTES.length).equals(SENTINEL_BYTES), 'a whole frame')
  return both.subarray(0, -SENTINEL_BYTES.length)
}

function decodeRecord(body: Cursor, firstTimestamp: number, tags: string[]): PlainRecord {
  const attributes = body.take(1)[0]
  const zigzag = body.varint()
  const offset = body.varint()
  const keyMark = body.varint()
  const key = keyMark === 0 ? null : body.take(keyMark - 1)
  const value = body.take(body.varint())
  const timestamp = firstTimestamp + Number(zigzag % 2 === 0 ? BigInt(zigzag) / 2n : -(BigInt(zigzag) + 1n) / 2n)
  const headers: PlainRecord['headers'] = []
  let left = body.varint()
  const headerCount = left
  while (left-- > 0) headers.push([utf8.decode(body.take(body.varint())), utf8.decode(body.take(body.varint()))])

  ensure(headerCount <= 64 && (key?.length ?? 0) <= 32 * 1024, 'limits')
  ensure(timestamp >= -62_167_219_200_000 && timestamp <= 253_402_300_799_999, 'timestamp')
  ensure(attributes <= 2, 'attributes')
  if (attributes === 1) {
    ensure(!value.includes(10) && !value.includes(13), 'line breaks')
    JSON.parse(utf8.decode(value))
  }
  if (attributes === 2) ensure(key !== null && value.length === 0, 'tombstone')
  return { offset, timestamp, attributes, key, value, headers, tags }
}

/**
 * Adds either all shared headers to a record or none. Adds none if the record sets the first shared header itself or
 * would exceed the header limits.
 */
function withSharedHeaders(own: PlainRecord['headers'], shared: PlainRecord['headers']): PlainRecord['headers'] {
  if (own.some(([name]) => name === shared[0]?.[0])) return own
  const all = [...own, ...shared]
  const bytes = all.flat().map((text) => Buffer.byteLength(text))
  return all.length > 64 || bytes.reduce((sum, count) => sum + count + (count < 128 ? 1 : 2), 0) > 8_192 ? own : all
}

function decodeMeta(section: Uint8Array, recordCount: number): { tags: string[][]; shared: PlainRecord['headers'] } {
  const tagsOf: string[][] = Array.from({ length: recordCount }, () => [])
  const cursor = new Cursor(section)
  const seen = new Set<number>()
  const shared: PlainRecord['headers'] = []
  while (!cursor.isAtEnd) {
    const entry = cursor.take(8)
    const [type] = entry
    ensure(entry.subarray(1, 4).join() === (type === 5 ? '0,0,0' : '1,0,0') && !seen.has(type), 'entry')
    seen.add(type)
    const content = new Cursor(cursor.take(new DataView(entry.buffer, entry.byteOffset).getUint32(4, true)))
    if (type === 1) decodeTags(content, tagsOf)
    else if (type === 5) shared.push(...decodeShared(content))
    else decodeTtl(type, content)
    ensure(content.isAtEnd, 'the end of an entry')
  }
  return { tags: tagsOf, shared }
}

function decodeShared(content: Cursor): PlainRecord['headers'] {
  const [count] = content.take(1)
  ensure(count >= 1 && count <= 64 && content.bytes.length <= 8_192, 'shared headers')
  return Array.from({ length: count }, () => [
    utf8.decode(content.take(content.varint())),
    utf8.decode(content.take(content.varint())),
  ])
}

function decodeTtl(type: number, content: Cursor): void {
  const bytes = content.take(8)
  const ttlMs = new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true)
  ensure(type === 4 && ttlMs >= 1n && ttlMs <= 10n * 365n * 86_400_000n, 'ttl')
}

function decodeTags(content: Cursor, tagsOf: readonly string[][]): void {
  const tags = Array.from({ length: content.take(1)[0] }, () => utf8.decode(content.take(content.take(1)[0])))
  ensure(tags.length >= 1 && tags.length <= 64 && new Set(tags).size === tags.length, 'tags')
  ensure(
    tags.every((tag) => tag !== '' && Buffer.byteLength(tag) <= 128),
    'tag',
  )
  for (const its of tagsOf) {
    const bits = [...content.take(Math.ceil(tags.length / 8))].flatMap((byte) =>
      [0, 1, 2, 3, 4, 5, 6, 7].map((bit) => (byte >> bit) & 1),
    )
    ensure(!bits.slice(tags.length).includes(1), 'a tag that is not there')
    its.push(...tags.filter((_, index) => bits[index] === 1))
  }
}
