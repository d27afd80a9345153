import { expect, test } from 'bun:test'
import { computeRetentionStartOffset } from '../../../../src/core/storage/log/compact/retention.ts'
import type { LogConfig } from '../../../../src/core/storage/log/index.ts'
import { TEST_LOG_CONFIG } from './log-rig.ts'

const SEGMENTS = [
  { end: 10, segment: { bytes: 100, lastAppendedAt: 1000 } },
  { end: 20, segment: { bytes: 200, lastAppendedAt: 2000 } },
  { end: 30, segment: { bytes: 300, lastAppendedAt: 3000 } },
]

function computeRetentionStart(
  segments: typeof SEGMENTS,
  limit: number,
  config: LogConfig,
  nowMs: number,
  active: (typeof SEGMENTS)[number] | null = null,
): Promise<number> {
  const log = { startOffset: 0, bytes: 1000, config, clock: { nowMs: () => nowMs, wallMsOf: (ms: number) => ms } }
  return computeRetentionStartOffset(segments, active, log, limit, async (segment) => segment.lastAppendedAt)
}

test.each([
  ['no limits configured', {}, 9000, 30, 0],
  ['age: deletes only expired segments', { retentionMs: 1500 }, 3501, 30, 20],
  ['age: keeps a segment exactly at the limit', { retentionMs: 1500 }, 3500, 30, 10],
  ['age: keeps unsynced segments', { retentionMs: 0 }, 9000, 25, 20],
  ['size: keeps at least retentionBytes', { retentionBytes: 800 }, 0, 30, 10],
  ['size: keeps a segment needed to reach retentionBytes', { retentionBytes: 901 }, 0, 30, 0],
  ['size: deletes all sealed segments', { retentionBytes: 0 }, 0, 30, 30],
  ['either limit triggers deletion', { retentionMs: 1500, retentionBytes: 400 }, 2501, 30, 30],
] as const)(
  'retention computes the new log start offset from sealed segments (%s)',
  async (_, config, nowMs, limit, start) => {
    expect(await computeRetentionStart(SEGMENTS, limit, { ...TEST_LOG_CONFIG, ...config }, nowMs)).toBe(start)
  },
)

test('retention keeps a segment of unknown age and all later segments', async () => {
  const segments = [{ end: 10, segment: { bytes: 100, lastAppendedAt: Number.NaN } }, ...SEGMENTS]
  expect(await computeRetentionStart(segments, 30, { ...TEST_LOG_CONFIG, retentionMs: 0 }, 9000)).toBe(0)
})

test.each([
  ['all batches are expired', { retentionMs: 1500 }, 5501, 40, 40],
  ['its last batch is exactly at the age limit', { retentionMs: 1500 }, 5500, 40, 30],
  ['it is not synced yet', { retentionMs: 1500 }, 5501, 39, 30],
  ['the log is too large', { retentionBytes: 0 }, 9000, 40, 30],
  ['an earlier segment is retained', { retentionMs: 1500 }, 3501, 40, 20],
] as const)(
  'retention deletes the active segment only if it is expired and synced (%s)',
  async (_, config, nowMs, limit, start) => {
    const active = { end: 40, segment: { bytes: 400, lastAppendedAt: 4000 } }
    expect(await computeRetentionStart(SEGMENTS, limit, { ...TEST_LOG_CONFIG, ...config }, nowMs, active)).toBe(start)
  },
)

test('retention reads the end of a segment only after its first batch has expired', async () => {
  const active = { end: 10, segment: { bytes: 100, firstAppendedAt: 1000 } }
  const config = { ...TEST_LOG_CONFIG, retentionMs: 500 }
  let reads = 0
  const startAt = (nowMs: number): Promise<number> => {
    const log = { startOffset: 0, bytes: 100, config, clock: { nowMs: () => nowMs, wallMsOf: (ms: number) => ms } }
    return computeRetentionStartOffset([], active, log, 10, async () => {
      reads++
      return 2000
    })
  }
  expect([await startAt(1500), reads]).toEqual([0, 0])
  expect([await startAt(2500), reads]).toEqual([0, 1])
  expect([await startAt(2501), reads]).toEqual([10, 2])
})
