// Tests which records and batches above the usual size a client may write.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import {
  BatchBuilder,
  exceedsRecordSize,
  RecordFieldSpans,
  validateClientBatch,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { withLimits } from '../../../sim/small-limits.ts'

test.each([
  [1, limits.RECORD_BYTES_MAX + 1, true],
  [2, limits.RECORD_BYTES_MAX + 1, false],
  [1, limits.RECORD_BYTES_MAX, false],
])('a large batch of %d records, with a recordBytesMax of %d, is valid: %p', (count, recordBytesMax, isValid) => {
  const builder = new BatchBuilder(bunCodec)
  for (let i = 0; i < count; i++) builder.add(new RecordFieldSpans(), 0)
  const batch = builder.finish({})
  const passes = (BATCH_BYTES_MAX: number): boolean =>
    withLimits(
      { BATCH_BYTES_MAX },
      () => validateClientBatch(batch, 0, batch.length, bunCodec, recordBytesMax) === null,
    )
  expect([batch.length, batch.length - 1].map(passes)).toEqual([true, isValid])
})

test.each([
  ['content-type', 'a', 0],
  ['content-type', '', 0],
  ['other', 'a', 8],
])('a header %s with the value %p adds %d bytes to the size of a record', (name, value, headerBytes) => {
  const record = new RecordFieldSpans()
  record.value = new Uint8Array(100)
  record.valueEnd = 100
  record.headers = Uint8Array.of(name.length, ...Buffer.from(name), value.length, ...Buffer.from(value))
  record.headersEnd = record.headers.length
  expect([99, 100].map((bytes) => exceedsRecordSize(record, bytes + headerBytes))).toEqual([true, false])
})

test('a record with a header name of 2 MiB is too large', () => {
  const record = new RecordFieldSpans()
  record.headers = new Uint8Array((2 << 20) + 5)
  record.headers.set([0x80, 0x80, 0x80, 0x01])
  record.headersEnd = record.headers.length
  expect(exceedsRecordSize(record, limits.RECORD_BYTES_MAX)).toBe(true)
})
