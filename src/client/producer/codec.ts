// The codec for encoding batches. It uses `Buffer` on Node and Bun, and typed arrays in browsers.

import {
  BATCH_HEADER_BYTES,
  type BatchWriterCodec,
  metaBytesOf,
  withCompressedRecords,
} from '../../core/storage/record/index.ts'
import { nativeCrc32, createTableCrc32 } from './crc32.ts'
import { limits } from '../../core/foundation/base/index.ts'

type Copy = (this: Uint8Array, into: Uint8Array, at: number, start: number, end: number) => unknown

export function createClientCodec(): BatchWriterCodec {
  const crc32 = nativeCrc32() ?? createTableCrc32()
  const { Buffer } = globalThis as { Buffer?: { prototype: { copy: Copy } } }
  const nativeCopy = Buffer?.prototype.copy
  if (nativeCopy === undefined) {
    return { crc32, copy: (into, at, from, start, end) => into.set(from.subarray(start, end), at) }
  }
  return { crc32, copy: (into, at, from, start, end) => void nativeCopy.call(from, into, at, start, end) }
}

export function canCompress(): boolean {
  return typeof CompressionStream === 'function'
}

/** Returns the batch with its records gzip-compressed, or unchanged if compression would not make it smaller. */
export async function gzipBatch(batch: Uint8Array, codec: BatchWriterCodec): Promise<Uint8Array> {
  // The broker limits the size of decompressed records, so a large record is sent as it is.
  if (batch.length > limits.BATCH_BYTES_MAX) return batch
  return withCompressedRecords(batch, await gzip(batch.subarray(BATCH_HEADER_BYTES + metaBytesOf(batch, 0))), codec)
}

export async function gzip(bytes: Uint8Array): Promise<Uint8Array> {
  const stream = new Blob([bytes as Uint8Array<ArrayBuffer>]).stream().pipeThrough(new CompressionStream('gzip'))
  return new Uint8Array(await new Response(stream).arrayBuffer())
}
