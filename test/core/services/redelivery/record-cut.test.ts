// Tests splitting a stored batch into slices for delivery.

import { expect, test } from 'bun:test'
import {
  type RecordSlice,
  RecordSlicer,
  type RecordSliceOptions,
} from '../../../../src/core/services/redelivery/record-slicer.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { decodeBatchRecords } from '../../../support/broker-rig.ts'

const RECORD_COUNT = 500
const encoder = new TextEncoder()
const ALL_RECORDS_FILTER: RecordSliceOptions = {
  recordsMax: 1_000,
  bytesMax: 1 << 20,
  tags: null,
  offsets: null,
  isKeyed: false,
  takesExpired: false,
}

function buildBatch(codec: 'none' | 'zstd', valueBytes = 10): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  for (let i = 0; i < RECORD_COUNT; i++) {
    const record = new RecordFieldSpans()
    record.value = encoder.encode(`${i}`.padEnd(valueBytes, '.'))
    record.valueEnd = record.value.length
    record.tags = i % 3 === 0 ? ['third'] : i % 5 === 0 ? ['fifth', 'third'] : []
    builder.add(record, 1_800_000_000_000)
  }
  return codec === 'none' ? builder.finish().slice() : builder.finish({ compression: codec }).slice()
}

const valuesOf = ({ batches }: RecordSlice): string[] =>
  batches.flatMap((batch) => decodeBatchRecords(batch).map(({ value }) => value))

test.each(['none', 'zstd'] as const)(
  'slicing a batch returns every record exactly once and in order (compression: %s)',
  async (codec) => {
    for (const recordsMax of [1, 7, 64, RECORD_COUNT]) {
      const cut = new RecordSlicer(buildBatch(codec), 0, bunCodec, () => false)
      const offsets: number[] = []
      const values: string[] = []
      while (!cut.isExhausted) {
        const part = await cut.take({ ...ALL_RECORDS_FILTER, recordsMax })
        expect(part.offsets.length).toBeLessThanOrEqual(recordsMax)
        offsets.push(...part.offsets)
        values.push(...valuesOf(part))
      }
      expect(offsets).toEqual(Array.from({ length: RECORD_COUNT }, (_, i) => i))
      expect(values).toEqual(offsets.map((offset) => `${offset}`.padEnd(10, '.')))
      expect(cut.nextOffset).toBe(RECORD_COUNT)
    }
  },
)

test('a slice of a batch is limited by tags, offsets and bytes, and the next slice starts where it ends', async () => {
  const cut = new RecordSlicer(buildBatch('none'), 10, bunCodec, () => false)
  const tagged = await cut.take({ ...ALL_RECORDS_FILTER, recordsMax: 4, tags: new Set(['third']) })
  expect(tagged.offsets).toEqual([10, 12, 15, 18])
  const some = await cut.take({ ...ALL_RECORDS_FILTER, offsets: new Set([20, 30, 31]) })
  expect([some.offsets, valuesOf(some).map((value) => Number.parseInt(value, 10)), cut.nextOffset]).toEqual([
    [20, 30, 31],
    [20, 30, 31],
    32,
  ])
  const few = await cut.take({ ...ALL_RECORDS_FILTER, bytesMax: 25 })
  expect([few.offsets, cut.nextOffset]).toEqual([[32, 33], 34])
  expect((await cut.take({ ...ALL_RECORDS_FILTER, bytesMax: 1 })).offsets).toEqual([34])
  expect((await cut.take(ALL_RECORDS_FILTER)).offsets[0]).toBe(35)
})

test('skips records that expire between two reads, or returns them as expired if takesExpired is set', async () => {
  for (const takesExpired of [false, true]) {
    let isExpired = false
    const cut = new RecordSlicer(buildBatch('none'), 0, bunCodec, () => isExpired)
    expect((await cut.take({ ...ALL_RECORDS_FILTER, recordsMax: 3 })).offsets).toEqual([0, 1, 2])
    isExpired = true
    const { offsets, expired } = await cut.take({ ...ALL_RECORDS_FILTER, recordsMax: 3, takesExpired })
    // Expired records are not delivered, so they do not count towards `recordsMax`.
    const rest = takesExpired ? Array.from({ length: RECORD_COUNT - 3 }, (_, i) => 3 + i) : []
    expect([offsets, expired, cut.nextOffset]).toEqual([rest, rest, RECORD_COUNT])
  }
})
