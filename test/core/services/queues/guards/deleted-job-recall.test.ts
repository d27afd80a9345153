// Tests when a cancelled job whose record is gone outranks the newest record that still has its id.

import { expect, test } from 'bun:test'
import { recallDeletedJob } from '../../../../../src/core/services/queues/cancelled-ids.ts'

const ID_HASH = 7
const queue = {
  cancellations: new Map([
    ['0/1', { until: 0, cancelled: { idHash: ID_HASH, sentAt: 10, appendedAt: 10 } }],
    ['0/5', { until: 80, cancelled: { idHash: ID_HASH, sentAt: 40, appendedAt: 50 } }],
    ['0/6', { until: 90, cancelled: { idHash: 8, sentAt: 60, appendedAt: 60 } }],
    ['0/7', { until: 95 }],
  ]),
  cancelledIds: new Map([
    [ID_HASH, new Set(['0/1', '0/5'])],
    [8, new Set(['0/6'])],
  ]),
}

test.each([
  ['no record', null, true],
  ['an earlier record', { partition: 0, offset: 4, appendedAt: 50 }, true],
  ['its own record', { partition: 0, offset: 5, appendedAt: 50 }, false],
  ['a later record of the same batch', { partition: 0, offset: 6, appendedAt: 50 }, false],
  ['a record that was appended after a truncation', { partition: 0, offset: 4, appendedAt: 51 }, false],
  ['a simultaneous record of another partition', { partition: 1, offset: 9, appendedAt: 50 }, true],
  ['a later record of another partition', { partition: 1, offset: 0, appendedAt: 51 }, false],
])('the latest cancellation of an id outranks %s (%j): %p', (_, found, outranks) => {
  const job = { partition: 0, offset: 5, appendedAt: 50, keyHash: null, isCancelled: true, sentAt: 80 }
  expect(recallDeletedJob(queue, ID_HASH, found)).toEqual(outranks ? job : null)
})

test('the cancellations of other ids outrank nothing', () => {
  expect(recallDeletedJob(queue, 9, null)).toBeNull()
})
