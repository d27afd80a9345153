// Reads the `recordKeys` entry of a batch whose records each have their own idempotency key, and removes repeats from
// such a batch before it is appended. See meta/meta.ts for the layout.

import { assert, readU32 } from '../../foundation/base/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import { BatchBuilder } from './batch-builder.ts'
import { BatchRecordFilter } from './batch-record-filter.ts'
import { BATCH_HEADER_BYTES, CompressionCodecId, compressionCodecIdOf, metaBytesOf } from './batch/batch.ts'
import {
  KEY_HASH_BYTES,
  MetaEntryType,
  readMetaEntry,
  RECORD_KEY_HASHES_AT,
  type RecordKeysEntry,
  ttlMsOf,
} from './meta/meta.ts'
import { RecordReader } from './record-reader.ts'

/** Returns the entry of the batch at `at`, or null if it has none. Its hashes are a view of `bytes`. */
export function readRecordKeys(bytes: Uint8Array, at: number): RecordKeysEntry | null {
  const payload = readEntry(bytes, at, MetaEntryType.recordKeys)
  if (payload === null) return null
  return {
    partitionCount: readU32(payload, 0),
    digest: BigInt(readU32(payload, 4)) | (BigInt(readU32(payload, 8)) << 32n),
    keyHashes: payload.subarray(RECORD_KEY_HASHES_AT),
  }
}

/** Rebuilds a batch that has record keys without the records at these ordinals. At least one record must remain. */
export function withoutRecords(batch: Uint8Array, ordinals: ReadonlySet<number>, codec: Codec): Uint8Array {
  const entry = readRecordKeys(batch, 0)!
  const keyHashes = entry.keyHashes.filter((_, at) => !ordinals.has(Math.floor(at / KEY_HASH_BYTES)))
  const builder = new BatchBuilder(codec)
  builder.headers = readEntry(batch, 0, MetaEntryType.headers)
  // The reader supplies only the tags, because it would merge the shared headers into each record.
  const [records, reader] = [new BatchRecordFilter(), new RecordReader()]
  const isOpen = records.open(batch, 0, codec) && reader.open(batch, 0, codec)
  assert(isOpen, 'a batch that a broker built can be read')
  for (let ordinal = 0, record; (record = records.next()) !== null; ordinal++) {
    record.tags = reader.tags?.tagsOf(ordinal) ?? []
    record.ttlMs = ttlMsOf(batch, 0)
    if (!ordinals.has(ordinal)) builder.add(record, record.timestamp)
  }
  assert(builder.recordCount * KEY_HASH_BYTES === keyHashes.length, 'the remaining records fit in one batch')
  const codecId = compressionCodecIdOf(batch, 0)
  const compression =
    codecId === CompressionCodecId.none ? 'none' : codecId === CompressionCodecId.gzip ? 'gzip' : 'zstd'
  return builder.finish({ compression, idempotency: { ...entry, keyHashes } })
}

function readEntry(bytes: Uint8Array, at: number, type: number): Uint8Array | null {
  const start = at + BATCH_HEADER_BYTES
  return readMetaEntry(bytes, start, start + metaBytesOf(bytes, at), type)
}
