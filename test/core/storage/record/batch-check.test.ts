import { describe, expect, test } from 'bun:test'
import { limits, writeU16, writeU32 } from '../../../../src/core/foundation/base/index.ts'
import {
  appendedAtOf,
  baseOffsetOf,
  type BatchValidationError,
  validateBatchFrame,
  isLeaderHeaderIntact,
  lastOffsetOf,
  leaderEpochOf,
  NO_PRODUCER,
  producerIdOf,
  writeLeaderAssignedFields,
  validateStoredBatch,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  assembleRawBatch,
  editBatchCopy,
  encodeRawMetaEntry,
  packVarintsAndBytes,
  encodeRawRecord,
  buildSampleBatch,
} from './batch-draft.ts'

function withLeaderHeader(batch: Uint8Array): Uint8Array {
  writeLeaderAssignedFields(batch, 0, 42, 1_800_000_000_000, 7)
  return batch
}

const check = (batch: Uint8Array): BatchValidationError | null => validateStoredBatch(batch, 0, batch.length, bunCodec)

test('setting the offset, append time and leader epoch of a batch leaves the rest of the batch unchanged', () => {
  const batch = buildSampleBatch({ producerId: 5, producerEpoch: 1, baseSequence: 9 })
  const before = batch.slice(24)
  withLeaderHeader(batch)
  expect(batch.slice(24)).toEqual(before)
  expect([baseOffsetOf(batch, 0), lastOffsetOf(batch, 0)]).toEqual([42, 43])
  expect([appendedAtOf(batch, 0), leaderEpochOf(batch, 0), producerIdOf(batch, 0)]).toEqual([1_800_000_000_000, 7, 5])
  expect(producerIdOf(buildSampleBatch(), 0)).toBe(NO_PRODUCER)
  expect(check(batch)).toBeNull()
})

test('the batch header can hold very small and very large offsets and append times, and the largest leader epoch', () => {
  for (const offset of [0, 2 ** 32, Number.MAX_SAFE_INTEGER - 1]) {
    const batch = buildSampleBatch()
    writeLeaderAssignedFields(batch, 0, offset, offset, 0xffff_ffff)
    expect(check(batch)).toBeNull()
    expect([baseOffsetOf(batch, 0), lastOffsetOf(batch, 0)]).toEqual([offset, offset + 1])
    expect([appendedAtOf(batch, 0), leaderEpochOf(batch, 0)]).toEqual([offset, 0xffff_ffff])
  }
})

describe('stored batch validation', () => {
  test.each(['none', 'gzip', 'zstd'] as const)(
    'detects every single flipped bit with compression %s',
    (compression) => {
      const batch = withLeaderHeader(buildSampleBatch({ compression, producerId: 5 }))
      const kinds = new Set<string>()
      for (let bit = 0; bit < batch.length * 8; bit++) {
        batch[bit >> 3] ^= 1 << (bit & 7)
        const fault = check(batch)
        if (fault === null) throw new Error(`bit ${bit} of byte ${bit >> 3} is not missed`)
        kinds.add(fault.kind)
        // Corruption must never be reported as a newer version, which would prevent the broker from starting.
        expect(fault.kind).not.toBe('version')
        expect(isLeaderHeaderIntact(batch, 0)).toBe(bit >= 32 * 8)
        batch[bit >> 3] ^= 1 << (bit & 7)
      }
      expect([...kinds].toSorted()).toEqual(['body', 'cut', 'stamp', 'structure'])
      expect(check(batch)).toBeNull()
    },
  )
})

const EMPTY_RECORD = encodeRawRecord(0, 0, 0, 0, 0, 0)

describe('validation of stored batches with valid checksums', () => {
  test.each([
    ['an unknown magic number', editBatchCopy(buildSampleBatch(), (bytes) => (bytes[32] = 2), true)],
    ['an unknown compression codec', editBatchCopy(buildSampleBatch(), (bytes) => (bytes[33] = 3), true)],
    ['an unknown attribute', editBatchCopy(buildSampleBatch(), (bytes) => (bytes[34] = 4), true)],
    [
      'an unknown critical metadata entry',
      withLeaderHeader(
        assembleRawBatch({ records: EMPTY_RECORD, meta: encodeRawMetaEntry(9, 1, packVarintsAndBytes('x')) }),
      ),
    ],
    [
      'an unknown metadata flag',
      withLeaderHeader(
        assembleRawBatch({ records: EMPTY_RECORD, meta: encodeRawMetaEntry(9, 2, packVarintsAndBytes('x')) }),
      ),
    ],
  ])('reports a newer format version for a batch with %s', (_, batch) => {
    expect(check(batch)?.kind).toBe('version')
    expect(check(batch.map((byte, at) => (at === 24 ? byte ^ 1 : byte)))?.kind).toBe('stamp')
    expect(check(batch.map((byte, at) => (at === batch.length - 1 ? byte ^ 1 : byte)))?.kind).toBe('body')
  })

  test.each([
    [
      'an unknown non-critical metadata entry',
      withLeaderHeader(
        assembleRawBatch({ records: EMPTY_RECORD, meta: encodeRawMetaEntry(9, 0, packVarintsAndBytes('x')) }),
      ),
    ],
    [
      'an idempotency entry',
      withLeaderHeader(assembleRawBatch({ records: EMPTY_RECORD, meta: encodeRawMetaEntry(2, 1, new Uint8Array(32)) })),
    ],
    ['a control batch', withLeaderHeader(assembleRawBatch({ records: EMPTY_RECORD, attributes: 1 }))],
    [
      'offset gaps left by compaction',
      withLeaderHeader(assembleRawBatch({ records: EMPTY_RECORD, lastOffsetDelta: 65_535 })),
    ],
    [
      'a batch emptied by compaction',
      editBatchCopy(
        assembleRawBatch({ records: EMPTY_RECORD.subarray(0, 0) }),
        (bytes) => writeU16(bytes, 36, 0),
        true,
      ),
    ],
  ])('accepts a stored batch with a valid special feature: %s', (_, batch) => {
    expect(check(batch)).toBeNull()
  })
})

test('frame validation rejects a truncated header, an out-of-range length and a truncated body', () => {
  const batch = buildSampleBatch()
  const bytes = new Uint8Array(batch.length + 20)
  bytes.set(batch, 10)
  expect(validateBatchFrame(bytes, 10, bytes.length)).toBeNull()
  expect(validateBatchFrame(bytes, 10, 10 + batch.length)).toBeNull()
  expect(validateBatchFrame(bytes, 10, 9 + batch.length)?.kind).toBe('cut')
  expect(validateBatchFrame(bytes, 10, 89)?.kind).toBe('cut')
  for (const size of [0, 79, limits.LARGE_BATCH_BYTES_MAX + 1, 0xffff_ffff]) {
    writeU32(bytes, 38, size)
    expect(validateBatchFrame(bytes, 10, bytes.length)?.kind).toBe('structure')
  }
})
