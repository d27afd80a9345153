// Compacts batches that are large enough to be decompressed and compressed off the event loop, using a real disk and
// event loop.

import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Log } from '../../../../src/core/storage/log/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  CompressionCodecId,
  compressionCodecIdOf,
  lastOffsetOf,
  recordsBytesOf,
  writeLeaderAssignedFields,
} from '../../../../src/core/storage/record/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { systemClock, bunCodec, FileSystemDisk } from '../../../../src/edge/host/index.ts'
import { buildKeyedBatch, decodeKeyedRecords } from './keyed-log-model.ts'
import { TEST_LOG_CONFIG, EventRecorder, noopMeter } from './log-rig.ts'
import { TEST_TIMEOUT_MS } from '../../../support/test-timeout.ts'

test.each(['gzip', 'zstd'] as const)(
  'compaction keeps large %s batches compressed and retains the latest values',
  async (compression) => {
    const root = mkdtempSync(join(tmpdir(), 'naru-compaction-'))
    const events = new EventRecorder()
    const disk = new FileSystemDisk(root)
    const commits = new GroupCommit(disk, systemClock, noopMeter, (why) => {
      throw new Error(why)
    })
    const world = { disk, codec: bunCodec, clock: systemClock, events, commits }
    // The active segment is not compacted, so it must hold few batches however well the codec compresses them.
    const config = { ...TEST_LOG_CONFIG, segmentBytes: 150_000, cleanup: 'compact', deleteRetentionMs: 1_000 } as const
    const log = await Log.open('log', config, world, { onDurable: () => {}, onRefused: () => {} })
    try {
      const latest = new Map<string, string>()
      for (let i = 0; i < 12; i++) {
        const records = Array.from({ length: 4_000 }, (_, at) => {
          const key = `key ${(i * 1_500 + at) % 9_000}`
          const value = `${i}.${at} ${((i * 4_001 + at) * 2_654_435_761).toString(36).repeat(5)}`
          latest.set(key, value)
          return { key, value }
        })
        const batch = buildKeyedBatch({ records, compression }, 1_000 + i)
        expect(recordsBytesOf(batch, 0)).toBeGreaterThan(200_000)
        writeLeaderAssignedFields(batch, 0, log.endOffset, 1_000 + i, 0)
        log.append(batch)
      }
      await commits.idle()
      const before = log.bytes
      expect(await log.compactor.run({ upTo: log.durableEnd, identityMs: 0 })).toBe('done')
      expect(log.bytes).toBeLessThan(before)
      const view = new Map<string, string>()
      let count = 0
      for (let from = 0; from < log.endOffset;) {
        const read = await log.read(from, log.endOffset, 1 << 20)
        if (read.kind !== 'batches') throw new Error(read.kind)
        const { bytes } = read
        for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
          expect(baseOffsetOf(bytes, at)).toBe(from)
          from = lastOffsetOf(bytes, at) + 1
          if (recordsBytesOf(bytes, at) > 0)
            expect(compressionCodecIdOf(bytes, at)).toBe(CompressionCodecId[compression])
        }
        for (const { key, value } of decodeKeyedRecords(bytes)) view.set(key!, value!)
        count += decodeKeyedRecords(bytes).length
      }
      expect(view).toEqual(latest)
      expect(count).toBeLessThan(24_000)
      expect(events.of('log-compacted')).toMatchObject([{ end: 'done', bytesBefore: before, bytesAfter: log.bytes }])
    } finally {
      await log.close()
      rmSync(root, { recursive: true, force: true })
    }
  },
  TEST_TIMEOUT_MS,
)
