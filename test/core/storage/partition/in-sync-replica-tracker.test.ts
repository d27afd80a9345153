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
