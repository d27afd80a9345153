// Keeps the charts of queues across a restart. The file has a line of JSON with the keys and times, followed by the sums,
// and gzip adds a checksum. It is never synced, and any failure to read or write it costs only the charts.

import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { rename, writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { gunzipSync, gzip, gzipSync } from 'node:zlib'
import { schema } from '../../../core/foundation/base/index.ts'
import { type IntervalSums, SUMS_LENGTH } from './queue-history.ts'

const SUMS_BYTES = SUMS_LENGTH * Float32Array.BYTES_PER_ELEMENT
const COMPRESSION = { level: 1 }
const PRIVATE = { mode: 0o600 }
const isHeader = schema.listOf(schema.strictObject({ key: schema.isString, atMs: schema.isNumber }))

export function loadQueueHistory(path: string): Map<string, IntervalSums> {
  try {
    const bytes = gunzipSync(readFileSync(path))
    const start = bytes.indexOf('\n') + 1
    const header = schema.parseJson(bytes.subarray(0, start))
    if (!isHeader(header) || bytes.length !== start + header.length * SUMS_BYTES) return new Map()
    return new Map(
      header.map(({ key, atMs }, i) => {
        const copy = new Uint8Array(bytes.subarray(start + i * SUMS_BYTES, start + (i + 1) * SUMS_BYTES))
        return [key, { atMs, values: new Float32Array(copy.buffer) }]
      }),
    )
  } catch {
    return new Map()
  }
}

export async function saveQueueHistory(path: string, sums: ReadonlyMap<string, IntervalSums>): Promise<void> {
  try {
    await writeFile(`${path}.new`, await promisify(gzip)(encode(sums), COMPRESSION), PRIVATE)
    await rename(`${path}.new`, path)
  } catch {
    // The previous file remains.
  }
}

/** Like `saveQueueHistory`, for a process that is about to exit. */
export function saveQueueHistoryNow(path: string, sums: ReadonlyMap<string, IntervalSums>): void {
  try {
    writeFileSync(`${path}.new`, gzipSync(encode(sums), COMPRESSION), PRIVATE)
    renameSync(`${path}.new`, path)
  } catch {
    // The previous file remains.
  }
}

function encode(sums: ReadonlyMap<string, IntervalSums>): Buffer {
  const header = JSON.stringify(Array.from(sums, ([key, { atMs }]) => ({ key, atMs })))
  return Buffer.concat([
    Buffer.from(`${header}\n`),
    ...sums.values().map(({ values }) => new Uint8Array(values.buffer)),
  ])
}
