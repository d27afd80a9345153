// Detects leader elections and ISR changes by comparing a partition's metadata before and after an update. Each change
// is counted only by the broker that leads the partition afterwards, so that the sum over all brokers is correct.

import type { PartitionImage } from '../../cluster/metadata/index.ts'
import type { ElectionKind, BrokerThroughputMetrics } from './traffic.ts'

/** Classifies a leader change. Returns null if the leader is unchanged or there is none. */
export function classifyElection(before: PartitionImage, { leader, isr }: PartitionImage): ElectionKind | null {
  if (leader === null || leader === before.leader) return null
  if (before.leader !== null) return isr.includes(before.leader) ? 'moved' : 'clean'
  return before.isr.includes(leader) || before.elr.includes(leader) ? 'clean' : 'unclean'
}

export function countIsrChanges(
  throughput: BrokerThroughputMetrics,
  before: PartitionImage,
  after: PartitionImage,
): void {
  if (before.isr.some((nodeId) => !after.isr.includes(nodeId))) throughput.isrShrinks++
  if (after.isr.some((nodeId) => !before.isr.includes(nodeId))) throughput.isrExpands++
}
