// Tests when a leader proposes to remove a follower that lags but works.

import { expect, test } from 'bun:test'
import { InSyncReplicaTracker } from '../../../../src/core/storage/partition/in-sync-replica-tracker.ts'

test.each([
  [2, 15_000, [1, 2]],
  [2, 20_000, [1]],
  [1, 15_000, [1]],
])(
  'with a minimum of %d, a follower that last advanced at 8 s gives at %d ms the ISR %j',
  (minInSync, nowMs, expected) => {
    const isr = [1, 2]
    const tracker = new InSyncReplicaTracker(
      1,
      { leaderEpoch: 1, partitionEpoch: 1, replicas: isr, isr, minInSync },
      0,
      0,
    )
    for (const syncedEnd of [0, 8]) tracker.recordFetch(2, 1, { syncedEnd, startOffset: 0 }, 100, syncedEnd * 1_000)
    const proposal = tracker.propose(
      { endOffset: 100, highWatermark: 8 },
      { lagMsMax: 10_000, lagMessagesMax: -1 },
      nowMs,
      () => true,
    )
    expect(proposal?.isr ?? isr).toEqual(expected)
  },
)

/** Returns the second at which the follower leaves, or null. The leader appends one record per second for 100 seconds. */
function findRemoval(syncedEndAt: (second: number) => number, isCongested: boolean): number | null {
  const assignment = { leaderEpoch: 1, partitionEpoch: 1, replicas: [1, 2], isr: [1, 2], minInSync: 1 }
  const tracker = new InSyncReplicaTracker(1, assignment, 0, 0)
  const bounds = { lagMsMax: 10_000, lagMessagesMax: -1 }
  for (let second = 0; second < 100; second++) {
    const syncedEnd = Math.max(0, syncedEndAt(second))
    tracker.recordFetch(2, 1, { syncedEnd, startOffset: 0 }, second, second * 1_000)
    const log = { endOffset: second, highWatermark: syncedEnd }
    if (
      tracker.propose(
        log,
        bounds,
        second * 1_000,
        () => true,
        undefined,
        () => isCongested,
      ) !== null
    )
      return second
  }
  return null
}

test.each([
  ['stays 5 seconds behind', null, (second: number) => second - 5, false],
  ['stays 12 seconds behind', 11, (second: number) => second - 12, false],
  ['stalls at second 20', 31, (second: number) => Math.min(second, 20), false],
  ['stalls at second 20 on a congested link', 61, (second: number) => Math.min(second, 20), true],
])('a follower that %s leaves the ISR at second %p', (_, second, syncedEndAt, isCongested) => {
  expect(findRemoval(syncedEndAt, isCongested)).toBe(second)
})
