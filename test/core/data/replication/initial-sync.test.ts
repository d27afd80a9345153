// Tests the check that paces rolling restarts: a broker counts as in sync once it has rejoined every reachable ISR.

import { expect, test } from 'bun:test'
import { InitialSyncTracker } from '../../../../src/core/data/replication/initial-sync.ts'
import type { ClusterImage, PartitionImage } from '../../../../src/core/cluster/metadata/index.ts'
import { SimClock } from '../../../sim/clock.ts'

const IN_SYNC = { leader: 1, replicas: [1, 2, 3], isr: [1, 2, 3] }
const LAGGING = { ...IN_SYNC, isr: [1, 3] }

/** Returns the part of a metadata image that the tracker reads, with one topic. */
function createImage(partitions: Partial<PartitionImage>[], { isFenced = false } = {}): ClusterImage {
  const topic = { id: 'topic', partitions: partitions.map((fields, partition) => ({ ...fields, partition })) }
  return { broker: () => ({ isFenced }), topics: () => [topic] } as unknown as ClusterImage
}

function trackBrokerTwo(corruptPartition: number | null = null): InitialSyncTracker {
  const isCorrupt = (_: unknown, partition: number): boolean => partition === corruptPartition
  return new InitialSyncTracker({ nodeId: 2, clock: new SimClock(), isCorrupt })
}

test("the initial sync check counts a broker's replicas that are outside the ISR, including those that are being added", async () => {
  const image = createImage([IN_SYNC, LAGGING, { ...LAGGING, adding: [2] }])
  expect(await trackBrokerTwo().check(image)).toEqual({ kind: 'out-of-sync', count: 2 })
})

test('a fenced broker is not in sync, even if it has no partitions', async () => {
  expect(await trackBrokerTwo().check(createImage([], { isFenced: true }))).toEqual({ kind: 'fenced' })
})

test('the initial sync check ignores offline partitions, corrupt replicas and the partitions of other brokers', async () => {
  const image = createImage([LAGGING, { ...LAGGING, leader: null }, { leader: 1, replicas: [1], isr: [1] }])
  expect(await trackBrokerTwo(0).check(image)).toBeNull()
})

test('once a broker has passed the initial sync check, it keeps passing even if it lags later', async () => {
  const tracker = trackBrokerTwo()
  expect(await tracker.check(createImage([LAGGING]))).not.toBeNull()
  expect(await tracker.check(createImage([IN_SYNC]))).toBeNull()
  expect(await tracker.check(createImage([LAGGING]))).toBeNull()
})
