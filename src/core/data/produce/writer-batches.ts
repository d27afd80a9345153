// Rebuilds a client's binary batches with the `naru-writer` header, for topics that record the writer.
//
// The header is stored once per batch, so a batch almost always remains one batch. The result depends only on the input
// and the writer, so a retry has the same sequence numbers and is deduplicated.

import { limits } from '../../foundation/base/index.ts'
import type { ProduceRefusal } from '../contracts/index.ts'
import type { Codec } from '../../foundation/ports/index.ts'
import {
  baseSequenceOf,
  BatchAttribute,
  BatchBuilder,
  batchBytesOf,
  CompressionCodecId,
  type BatchHeaderOptions,
  compressionCodecIdOf,
  encodeSharedHeaders,
  hasProducerSequence,
  inflateRecordsAsync,
  isTransactional,
  needsAsyncInflate,
  NO_PRODUCER,
  NO_SEQUENCE,
  producerEpochOf,
  producerIdOf,
  RecordReader,
  setRecordHeaders,
  ttlMsOf,
} from '../../storage/record/index.ts'
import { WRITER_HEADER } from './writer-policy.ts'

/** Records to copy before yielding to the event loop. */
const YIELD_AFTER_RECORDS = 4_096
/**
 * Maximum number of bytes by which adding the writer header may enlarge a request. Batches with shared headers grow,
 * because those headers are copied to each record.
 */
const GROWTH_BYTES_MAX = limits.BATCH_INFLATED_BYTES_MAX

/** Returns the rebuilt batches. `bytes` must contain validated batches, and must not change until the call resolves. */
export async function addWriterHeaderToBatches(
  bytes: Uint8Array,
  writerName: string,
  codec: Codec,
  yieldToEventLoop: () => Promise<void>,
): Promise<Uint8Array | ProduceRefusal> {
  const shared = encodeSharedHeaders([[WRITER_HEADER, writerName]])
  const builder = new BatchBuilder(codec)
  builder.headers = shared
  const reader = new RecordReader()
  const rebuilt: Uint8Array[] = []
  let rebuiltBytes = 0
  let copied = 0
  for (let at = 0, batch = 0; at < bytes.length; at += batchBytesOf(bytes, at), batch++) {
    const inflated = needsAsyncInflate(bytes, at) ? await inflateRecordsAsync(bytes, at, codec) : null
    reader.open(bytes, at, codec, inflated instanceof Uint8Array ? inflated : null)
    const ttlMs = ttlMsOf(bytes, at)
    let firstOrdinal = 0
    const finishBatch = async (): Promise<void> => {
      const { recordCount } = builder
      const finished = builder.finish(copyHeaderFields(bytes, at, firstOrdinal))
      firstOrdinal += recordCount
      rebuilt.push(finished)
      rebuiltBytes += finished.length
      await yieldToEventLoop()
    }
    for (let record = reader.next(); record !== null; record = reader.next()) {
      record.tags = reader.tags?.tagsOf(reader.ordinal) ?? []
      record.ttlMs = ttlMs
      // Readers omit a shared header if it would push the record over the header limits. Such a record therefore needs
      // its own copy of the writer header.
      const isFull =
        record.headerCount >= limits.RECORD_HEADERS_MAX ||
        record.headersEnd - record.headersStart + shared.length > limits.RECORD_HEADERS_BYTES_MAX
      if (record.headerCount > 0) setRecordHeaders(record, [[WRITER_HEADER, isFull ? writerName : null]])
      while (!builder.add(record, record.timestamp)) await finishBatch()
      if (rebuiltBytes > bytes.length + GROWTH_BYTES_MAX) {
        const detail = `the batches grow by more than ${GROWTH_BYTES_MAX} bytes with the writer header; send fewer records`
        return { kind: 'bad-batch', fault: { kind: 'structure', detail }, batch }
      }
      if (++copied % YIELD_AFTER_RECORDS === 0) await yieldToEventLoop()
    }
    await finishBatch()
  }
  const joined = new Uint8Array(rebuiltBytes)
  let end = 0
  for (const batch of rebuilt) {
    joined.set(batch, end)
    end += batch.length
  }
  return joined
}

/**
 * Returns the header fields for one part of a split batch. The original batch is at `at`, and the part starts with its
 * record at index `firstOrdinal`.
 */
function copyHeaderFields(bytes: Uint8Array, at: number, firstOrdinal: number): BatchHeaderOptions {
  const codecId = compressionCodecIdOf(bytes, at)
  const compression =
    codecId === CompressionCodecId.none ? 'none' : codecId === CompressionCodecId.gzip ? 'gzip' : 'zstd'
  const producerId = producerIdOf(bytes, at)
  if (producerId === NO_PRODUCER) return { compression }
  return {
    compression,
    producerId,
    producerEpoch: producerEpochOf(bytes, at),
    baseSequence: hasProducerSequence(bytes, at) ? (baseSequenceOf(bytes, at) + firstOrdinal) % 2 ** 32 : NO_SEQUENCE,
    attributes: isTransactional(bytes, at) ? BatchAttribute.transactional : 0,
  }
}
