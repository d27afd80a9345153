// Elections and changes of in-sync sets, found by comparing what the metadata said of a partition before and after. Each is counted by the
// broker that leads afterwards, so that the sum over all brokers is right.

import type { PartitionImage } from '../cluster/index.ts'
import type { ElectionKind, Traffic } from './traffic.ts'

/** Null: the partition has the leader that it had, or none. */
export function electionIn(before: PartitionImage, { leader, isr }: PartitionImage): ElectionKind | null {
  if (leader === null || leader === before.leader) return null
  if (before.leader !== null) return isr.includes(before.leader) ? 'moved' : 'clean'
  return before.isr.includes(leader) || before.elr.includes(leader) ? 'clean' : 'unclean'
}

export function countInSync(traffic: Traffic, before: PartitionImage, after: PartitionImage): void {
  if (before.isr.some((nodeId) => !after.isr.includes(nodeId))) traffic.isrShrinks++
  if (after.isr.some((nodeId) => !before.isr.includes(nodeId))) traffic.isrExpands++
}
