// A read skips the batches between the index entry and its offset without verifying their records.

import { expect, test } from 'bun:test'
import { decodeBatchValues, LogRig, TEST_LOG_FOLDER } from './log-rig.ts'

const SEGMENT_PATH = `${TEST_LOG_FOLDER}/${'0'.repeat(20)}.log`

test('a flipped bit in any byte fails a read only if it is in the requested batch', () => {
  const batchBytes = LogRig.fresh().append('v0').length
  for (let byte = 0; byte < 4 * batchBytes; byte++) {
    const rig = LogRig.fresh()
    for (let i = 0; i < 4; i++) rig.append(`v${i}`)
    rig.settle()
    rig.disk.flip(SEGMENT_PATH, byte, byte % 8)
    const read = rig.read(2, 4, 1)
    expect(read.kind === 'batches' ? decodeBatchValues(read.bytes) : read.kind).toEqual(
      Math.floor(byte / batchBytes) === 2 ? 'damaged' : [{ offset: 2, value: 'v2' }],
    )
  }
})
