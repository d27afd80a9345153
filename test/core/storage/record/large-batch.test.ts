// Tests which batches above the usual size a client may write.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { BatchBuilder, RecordFieldSpans, validateClientBatch } from '../../../../src/core/storage/record/index.ts'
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
