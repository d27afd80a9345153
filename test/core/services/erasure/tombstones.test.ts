// Tests the dates by which the tombstones of an erasure leave, and when they make a compaction due.

import { expect, test } from 'bun:test'
import type { ClusterImage, Erasure, TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import {
  findOverdueAgeMs,
  listTombstoneExpiries,
  toReceiptDate,
} from '../../../../src/core/services/erasure/tombstones.ts'

const DAY_MS = 86_400_000
const COMPLETED_AT = 100 * DAY_MS
const TIMES = { segmentMs: 2 * DAY_MS, compactionLagMs: 3 * DAY_MS, deleteRetentionMs: 5 * DAY_MS }

/** The erasure has tombstones in `t`, and has erased results in `r` and in a topic that is gone. */
function listExpiries(config: TopicConfigPatch, given: object = { completion: { at: COMPLETED_AT } }) {
  const topicById = (id: string) =>
    id === 'gone' ? null : { id, name: id, config: { ...TIMES, ...config }, partitions: [] }
  const orders = ['r', 'gone'].map((topicId) => ({ topicId, erases: 'results' }))
  const erasure = { topicId: 't', hasTombstones: true, orders, counts: { results: 1 }, ...given }
  return listTombstoneExpiries({ topicById } as unknown as ClusterImage, erasure as unknown as Erasure, {})
}

test.each<[TopicConfigPatch, number | null]>([
  [{ cleanup: 'compact' }, 7 + 3 + 5 + 1],
  [{ cleanup: 'compact', segmentMs: -1 }, 7 + 3 + 5 + 1],
  [{ retentionMs: 30 * DAY_MS }, 2 + 30 + 1],
  [{ retentionMs: 30 * DAY_MS, keep: 'both' }, 2 + 30 + 1],
  [{ retentionMs: 30 * DAY_MS, segmentMs: -1 }, null],
  [{ retentionMs: -1 }, null],
])('with %j, a tombstone is gone %p days after the completion', (config, days) => {
  expect(listExpiries(config)[0].goneBy).toBe(days === null ? null : COMPLETED_AT + days * DAY_MS)
})

test('lists each topic that still exists, without a date while the erasure is pending', () => {
  expect(listExpiries({ cleanup: 'compact' }, {})).toMatchObject([
    { topic: 't', isSource: true, goneBy: null },
    { topic: 'r', isSource: false, goneBy: null },
  ])
})

test.each<[TopicConfigPatch, boolean, boolean]>([
  [{ cleanup: 'compact' }, false, false],
  [{ keep: 'both' }, true, false],
  [{ cleanup: 'compact', kafkaProducers: 'on' }, false, true],
  [{ kafkaProducers: 'on' }, false, false],
])(
  'with %j, readers hold a tombstone: %p, and the final one stays: %p',
  (config, isHeldByReaders, keepsFinalTombstone) => {
    expect(listExpiries(config)[0]).toMatchObject({ isHeldByReaders, keepsFinalTombstone })
  },
)

test('the records from before the latest erasure that completed a week ago are overdue', () => {
  const image = { erasures: { tombstoneTimesOf: () => [DAY_MS, 3 * DAY_MS] } } as unknown as ClusterImage
  const ages = [8 * DAY_MS - 1, 8 * DAY_MS, 9 * DAY_MS, 11 * DAY_MS].map((nowMs) =>
    findOverdueAgeMs(image, 't' as TopicId, nowMs),
  )
  expect(ages).toEqual([null, 7 * DAY_MS, 8 * DAY_MS, 8 * DAY_MS])
})

test('a receipt has whole dates, and none that cannot be printed', () => {
  expect([1.5, 8.64e15, 8.64e15 + 1].map(toReceiptDate)).toEqual([2, 8.64e15, null])
})
