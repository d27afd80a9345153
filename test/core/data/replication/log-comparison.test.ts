// Tests the decision of an elected leader whose data directory may have been rolled back.

import { expect, test } from 'bun:test'
import type { LocalPartition } from '../../../../src/core/data/replicas/local-partition.ts'
import { type LogComparisonResult, compareLogs } from '../../../../src/core/data/replication/log-comparison.ts'
import { type ClusterImage, type PartitionImage } from '../../../../src/core/cluster/metadata/index.ts'
import { InSyncReplicaTracker } from '../../../../src/core/storage/partition/in-sync-replica-tracker.ts'

interface ComparisonScenario {
  /** For each follower, its log end offset and, if its log is not a prefix of the leader's, its last epoch. */
  readonly reported: Readonly<Record<number, readonly [endOffset: number, divergentEpoch?: number]>>
  readonly elr?: readonly number[]
  /** The offset at which the log resumed after a data loss in epoch 8, or null if it has yet to resume. */
  readonly resumedAt?: number | null
  readonly hasWaited?: boolean
}

/** Compares logs for broker 1, which leads with 50 records of epoch 3. By default, only broker 2 is in the ELR. */
function compare({ reported, elr = [2], resumedAt, hasWaited = false }: ComparisonScenario): LogComparisonResult {
  const assignment = { leaderEpoch: 9, partitionEpoch: 9, replicas: [1, 2, 3], isr: [1], minInSync: 2 }
  const inSync = new InSyncReplicaTracker(1, assignment, 50, 0)
  for (const [nodeId, [syncedEnd, divergentEpoch]] of Object.entries(reported)) {
    inSync.recordFetch(Number(nodeId), 1, { syncedEnd, startOffset: 0, divergentEpoch }, 50, 0)
  }
  const live = { inSync, wasTruncatedByRecovery: false, startOffset: 0, endOffset: 50, epochAt: () => 3 }
  const held = {
    live,
    isUnverified: true,
    isRolledBack: false,
    mayLackTail: false,
    isResuming: resumedAt === null,
  } as unknown as LocalPartition
  const cluster = { broker: (nodeId: number) => ({ isFenced: !(nodeId in reported) }) }
  const losses = resumedAt === undefined ? [] : [{ epoch: 8, offset: resumedAt }]
  const partition = { ...assignment, leader: 1, adding: [], elr, losses } as unknown as PartitionImage
  return compareLogs(held, partition, cluster as unknown as ClusterImage, hasWaited)
}

const LEAD: LogComparisonResult = { kind: 'lead' }

test.each<[string, ComparisonScenario, LogComparisonResult]>([
  ['leads once one eligible replica reports no additional records', { reported: { 2: [50] }, elr: [2, 3] }, LEAD],
  [
    'waits without a time limit if only an ineligible replica has reported',
    { reported: { 3: [50] }, hasWaited: true },
    { kind: 'wait', required: [2] },
  ],
  [
    'waits for a limited time if no other replica is eligible',
    { reported: {}, elr: [] },
    { kind: 'wait', required: [] },
  ],
  ['leads after the wait times out if no other replica is eligible', { reported: {}, elr: [], hasWaited: true }, LEAD],
  [
    'transfers leadership to a replica with a longer log of the same epoch',
    { reported: { 2: [100, 3] } },
    { kind: 'hand-over', nodeId: 2 },
  ],
  [
    'transfers leadership to an eligible replica with a shorter log of a later epoch',
    { reported: { 2: [45, 4] } },
    { kind: 'hand-over', nodeId: 2 },
  ],
  ['keeps leadership against a longer log of an earlier epoch', { reported: { 2: [100, 2] } }, LEAD],
  ['keeps leadership against an ineligible log of a later epoch', { reported: { 2: [50], 3: [60, 4] } }, LEAD],
  [
    'prefers an eligible log of a later epoch to a longer ineligible one',
    { reported: { 2: [60, 4], 3: [100, 3] } },
    { kind: 'hand-over', nodeId: 2 },
  ],
  [
    'transfers leadership to a replica whose empty log starts beyond its own log end',
    { reported: { 2: [80, -1] } },
    { kind: 'hand-over', nodeId: 2 },
  ],
  [
    'keeps leadership against a longer log while it resumes after a data loss',
    { reported: { 2: [100, 3], 3: [50] }, elr: [], resumedAt: null },
    LEAD,
  ],
  [
    'keeps leadership against a log that is longer only by lost records',
    { reported: { 2: [100, 3], 3: [50] }, elr: [], resumedAt: 50 },
    LEAD,
  ],
  [
    'transfers leadership to a replica with records that it had when it resumed',
    { reported: { 2: [70, 3], 3: [50] }, elr: [], resumedAt: 70 },
    { kind: 'hand-over', nodeId: 2 },
  ],
])('an unverified leader %s', (_, situation, expected) => {
  expect(compare(situation)).toEqual(expected)
})
