// Helpers for replicas of one partition, each on its own disk. They copy batches directly, whereas brokers use peer
// connections.

import { expect } from 'bun:test'
import type { LeaderAssignment, PartitionConfig } from '../../../../src/core/storage/partition/index.ts'
import { PartitionRig } from './partition-bench.ts'

export function createLeaderAssignment(
  leaderEpoch: number,
  isr: number[],
  minInSync = 1,
  partitionEpoch = leaderEpoch,
): LeaderAssignment {
  return { leaderEpoch, partitionEpoch, replicas: [1, 2, 3], isr, minInSync }
}

/** Opens three replicas of one partition, each on its own disk and without a role. */
export function openThreeReplicas(config: Partial<PartitionConfig> = {}): PartitionRig[] {
  return [1, 2, 3].map((nodeId) => new PartitionRig(config, { nodeId, isAlone: false }).open())
}

export function assignLeadership(bench: PartitionRig, given: LeaderAssignment): string {
  return bench.run(bench.partition.becomeLeader(given))
}

/** Performs one follower fetch and returns a label for its result. */
export function fetchOnceFromLeader(leader: PartitionRig, follower: PartitionRig): string {
  const place = follower.partition.following?.fetchPosition ?? null
  if (place === null) return 'not-ready'
  const verdict = leader.partition.checkFetchPosition(place)
  if (verdict.kind === 'diverged') {
    follower.run(follower.partition.following!.truncate(verdict.end))
    return 'truncated'
  }
  if (verdict.kind === 'below-start') {
    const parts = leader.partition.stateAtStart()!
    for (let part = parts.at(0); part !== null; part = parts.at(part.position + part.bytes.length)) {
      const begun = follower.partition.following!.receiveStatePart(part)
      if (begun instanceof Promise) follower.run(begun)
      else expect(begun).toBe('asks-on')
    }
    return 'begun anew'
  }
  const { startOffset } = follower.partition
  leader.partition.recordFollowerProgress(follower.nodeId, { syncedEnd: place.offset, startOffset }, 1)
  const read = leader.run(Promise.resolve(leader.partition.readForFollower(place.offset, 1 << 20)))
  if (read.kind !== 'batches') throw new Error(read.kind)
  const fault = follower.partition.appendFromLeader(read.bytes.slice(), leader.partition.leaderEnds)
  if (fault !== null) throw new Error(fault)
  return read.bytes.length === 0 ? 'nothing' : 'taken'
}

/** Fetches and syncs until the leader returns no more batches. */
export function catchUpFollower(leader: PartitionRig, follower: PartitionRig): void {
  for (let i = 0; i < 50; i++) {
    if (fetchOnceFromLeader(leader, follower) === 'nothing') return
    follower.settle()
    leader.settle()
  }
  throw new Error('it never catches up')
}
