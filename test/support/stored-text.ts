// Turns stored files into text that a test can search, so that a compressed batch hides nothing.

import { isSegmentPath } from '../../src/core/storage/log/index.ts'
import {
  BATCH_HEADER_BYTES,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  inflateRecords,
} from '../../src/core/storage/record/index.ts'
import { bunCodec } from '../../src/edge/host/index.ts'
import type { SimDisk } from '../sim/disk.ts'

/** Returns the bytes as Latin-1 text. If they are batches, the text also has their decompressed records. */
export function textOfBytes(bytes: Uint8Array, areBatches: boolean): string {
  const parts = [bytes]
  for (let at = 0; areBatches && at + BATCH_HEADER_BYTES <= bytes.length; at += batchBytesOf(bytes, at)) {
    if (batchBytesOf(bytes, at) < BATCH_HEADER_BYTES || at + batchBytesOf(bytes, at) > bytes.length) break
    const records = compressionCodecIdOf(bytes, at) !== CompressionCodecId.none && inflateRecords(bytes, at, bunCodec)
    if (records instanceof Uint8Array) parts.push(records)
  }
  return Buffer.concat(parts).toString('latin1')
}

export function* textOfFiles(disk: SimDisk): Iterable<[path: string, text: string]> {
  for (const path of disk.paths()) yield [path, textOfBytes(disk.contentOf(path), isSegmentPath(path))]
}

/** Lists the files below a real folder that have the text. */
export async function findFilesWith(folder: string, text: string): Promise<string[]> {
  const found: string[] = []
  for await (const path of new Bun.Glob('**').scan({ cwd: folder, absolute: true, dot: true })) {
    const bytes = await Bun.file(path)
      .bytes()
      .catch(() => new Uint8Array())
    if (textOfBytes(bytes, true).includes(text)) found.push(path)
  }
  return found
}
