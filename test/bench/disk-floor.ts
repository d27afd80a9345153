// Measures the disk baseline: a process that only writes the bytes of all connections and syncs them, in a loop. No
// broker that syncs before it acknowledges can be faster.

import { closeSync, fdatasyncSync, ftruncateSync, openSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { median } from './runner/results.ts'

const FILE_BYTES_MAX = 64 << 20

/** Returns the synced write throughput in bytes per second, as the median over 100 ms slices. */
export function measureSyncedWriteRate(folder: string, bytes: Uint8Array, count: number, seconds: number): number {
  const path = join(folder, 'disk-floor')
  const file = openSync(path, 'w+')
  const rates: number[] = []
  try {
    let position = 0
    for (const end = performance.now() + seconds * 1000; performance.now() < end;) {
      const started = performance.now()
      let written = 0
      while (performance.now() - started < 100) {
        if (position > FILE_BYTES_MAX) {
          ftruncateSync(file, 0)
          position = 0
        }
        for (let i = 0; i < count; i++) position += writeSync(file, bytes, 0, bytes.length, position)
        fdatasyncSync(file)
        written += count * bytes.length
      }
      rates.push((written / (performance.now() - started)) * 1000)
    }
  } finally {
    closeSync(file)
    rmSync(path)
  }
  return median(rates)
}
