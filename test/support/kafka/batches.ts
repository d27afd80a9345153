// Encodes and decodes Kafka's record batches. It shares no code with the listener, and uses other compression libraries.

import { createRequire } from 'node:module'
import { gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'

type Compress = (bytes: Uint8Array) => Uint8Array
const require = createRequire(import.meta.url)
const { compress: lz4 } = require('lz4js') as { compress: Compress }
const { compress: snappy } = require('snappyjs') as { compress: Compress }

/** Keys and values are strings with one character for each byte. */
export interface KafkaRecord {
  readonly key: string | null
  readonly value: string | null
  readonly headers: readonly (readonly [name: string, value: string | null])[]
  readonly timestamp: number
}

export const CODECS = {
  none: { id: 0, compress: (bytes) => bytes },
  gzip: { id: 1, compress: gzipSync },
  snappy: { id: 2, compress: snappy },
  xerial: { id: 2, compress: frameSnappy },
  lz4: { id: 3, compress: lz4 },
  zstd: { id: 4, compress: zstdCompressSync },
} as const satisfies Record<string, { id: number; compress: Compress }>
export const CODEC_NAMES = Object.keys(CODECS) as (keyof typeof CODECS)[]

export interface BatchOptions {
  readonly codec?: keyof typeof CODECS
  readonly producerId?: number
  readonly producerEpoch?: number
  readonly sequence?: number
  /** Makes the batch transactional. */
  readonly transactionalId?: string
}

export const BASE_TIMESTAMP = 1_700_000_000_000
export const BATCH_HEADER_BYTES = 61

export function encodeBatch(given: readonly (Partial<KafkaRecord> | string)[], options: BatchOptions = {}): Buffer {
  const { codec = 'none', producerId = -1, producerEpoch = producerId < 0 ? -1 : 0, sequence = -1 } = options
  const defaults = { key: null, value: null, headers: [], timestamp: BASE_TIMESTAMP }
  const records: KafkaRecord[] = given.map((one) => ({
    ...defaults,
    ...(typeof one === 'string' ? { value: one } : one),
  }))
  const first = records[0]?.timestamp ?? 0
  const encoded = records.map(({ key, value, headers, timestamp }, i) => {
    const encodedHeaders = headers.map(([name, text]) => field(Buffer.from(name).toString('latin1')) + field(text))
    return field(
      `\0${varint(timestamp - first)}${varint(i)}${field(key)}${field(value)}${varint(headers.length)}${encodedHeaders.join('')}`,
    )
  })
  const header = Buffer.alloc(BATCH_HEADER_BYTES)
  header[16] = 2
  header.writeInt16BE(CODECS[codec].id | (options.transactionalId === undefined ? 0 : 0x10), 21)
  header.writeInt32BE(records.length - 1, 23)
  header.writeBigInt64BE(BigInt(first), 27)
  header.writeBigInt64BE(BigInt(records.reduce((max, { timestamp }) => Math.max(max, timestamp), first)), 35)
  header.writeBigInt64BE(BigInt(producerId), 43)
  header.writeInt16BE(producerEpoch, 51)
  header.writeInt32BE(sequence, 53)
  header.writeInt32BE(records.length, 57)
  return reseal(Buffer.concat([header, CODECS[codec].compress(Buffer.from(encoded.join(''), 'latin1'))]))
}

/** Sets the length and the checksum of a batch. */
export function reseal(batch: Buffer): Buffer {
  batch.writeInt32BE(batch.length - 12, 8)
  batch.writeInt32BE(crc32c(batch.subarray(21)), 17)
  return batch
}

/** Returns the records at or after `from`, and the position of a consumer after it has read the batches. */
export function decodeBatches(
  given: Uint8Array | null,
  from = 0,
): { records: (KafkaRecord & { offset: number })[]; nextOffset: number } {
  const records = []
  let nextOffset = from
  for (let rest = Buffer.from(given ?? []); rest.length > 0; rest = rest.subarray(12 + rest.readInt32BE(8))) {
    const batch = rest.subarray(0, 12 + rest.readInt32BE(8))
    if (batch.readInt32BE(17) !== crc32c(batch.subarray(21))) throw new Error('a batch has a wrong checksum')
    const stored = batch.subarray(BATCH_HEADER_BYTES)
    const [codec, isControl] = [batch[22] & 7, (batch[22] & 0x20) !== 0]
    const hasAppendTime = (batch[22] & 8) !== 0
    const body = codec === 0 ? stored : codec === CODECS.gzip.id ? gunzipSync(stored) : zstdDecompressSync(stored)
    let at = 0
    const readVarint = (): number => {
      let value = 0
      for (let scale = 1, byte = 128; byte >= 128; scale *= 128) value += ((byte = body[at++]) & 127) * scale
      return value % 2 === 0 ? value / 2 : -(value + 1) / 2
    }
    const readField = (encoding: BufferEncoding = 'latin1'): string | null => {
      const length = readVarint()
      return length < 0 ? null : body.toString(encoding, at, (at += length))
    }
    for (let left = batch.readInt32BE(57); left > 0; left--) {
      const end = readVarint() + at++
      const createdAt = Number(batch.readBigInt64BE(27)) + readVarint()
      const timestamp = hasAppendTime ? Number(batch.readBigInt64BE(35)) : createdAt
      const offset = Number(batch.readBigInt64BE(0)) + readVarint()
      const [key, value] = [readField(), readField()]
      const headers = Array.from({ length: readVarint() }, () => [readField('utf8')!, readField()] as const)
      if (at !== end) throw new Error(`the record at offset ${offset} has a wrong length`)
      if (offset >= from && !isControl) records.push({ offset, timestamp, key, value, headers })
    }
    nextOffset = Number(batch.readBigInt64BE(0)) + batch.readInt32BE(23) + 1
  }
  return { records, nextOffset }
}

function varint(value: number): string {
  let [rest, text] = [value < 0 ? -2 * value - 1 : 2 * value, '']
  for (; rest >= 128; rest = Math.floor(rest / 128)) text += String.fromCharCode(128 + (rest % 128))
  return text + String.fromCharCode(rest)
}

function field(bytes: string | null): string {
  return bytes === null ? varint(-1) : varint(bytes.length) + bytes
}

function frameSnappy(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = [Buffer.from('\x82SNAPPY\0\0\0\0\x01\0\0\0\x01', 'latin1')]
  for (let at = 0; at < bytes.length; at += 32_768) {
    const block = snappy(bytes.subarray(at, at + 32_768))
    parts.push(Uint8Array.of(0, 0, block.length >> 8, block.length), block)
  }
  return Buffer.concat(parts)
}

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0)
  return crc
})

function crc32c(bytes: Uint8Array): number {
  return ~bytes.reduce((crc, byte) => (crc >>> 8) ^ CRC_TABLE[(crc ^ byte) & 255], -1)
}
