// Derives the likely causes of a group's lag from its members and partitions, in the order in which an operator should
// check them.

import type { Group, GroupPartition } from '../../../../../openapi/client/types.gen.ts'
import { liveNow } from '../parts/clock.ts'
import { formatTimeAgo, formatCount, formatCountWithNoun, formatDuration } from '../parts/format.ts'

/** A member that has lag and has not committed for this long is reported as possibly stuck. */
const STALLED_COMMIT_MS = 60_000
/** A partition with at least this share of the total lag is reported as hot. */
const HOT_SHARE = 0.6
const HOT_PARTITIONS_MIN = 3
/** A smaller lag is often in one partition by chance. */
const HOT_LAG_MIN = 100

export function totalLag(partitions: readonly GroupPartition[]): number {
  return partitions.reduce((sum, { lag }) => sum + (lag ?? 0), 0)
}

export function explainGroupLag(group: Group, now = liveNow()): string[] {
  const { members, partitions, emptySince } = group
  // The members of other Kafka groups, such as those of Connect, share tasks instead of partitions.
  if (group.kafka !== undefined && group.kafka.protocolType !== 'consumer') return []
  const lag = totalLag(partitions)
  if (members.length === 0) {
    if (lag === 0) return []
    if (emptySince === null) return ['The group has unread records, but has no members. Start a consumer.']
    const duration = formatDuration(now - Date.parse(emptySince))
    return [`The group has unread records, but has had no members for ${duration}. Start a consumer.`]
  }
  return [
    ...explainRebalance(group),
    ...explainPendingOffsets(partitions),
    ...explainStalledMembers(partitions, now),
    ...explainHotPartition(partitions, lag),
    ...explainIdleMembers(group),
  ]
}

function explainRebalance({ state, members }: Group): string[] {
  if (state === 'assigning') return ['The group leader has not assigned the partitions yet.']
  const slow = members.filter((member) => member.revoke.length > 0).map(({ member }) => member)
  return slow.length === 0 ? [] : [`The rebalance is waiting for ${slow.join(', ')} to release revoked partitions.`]
}

function explainPendingOffsets(partitions: readonly GroupPartition[]): string[] {
  const waiting = partitions.filter(({ pending }) => pending !== null)
  return waiting.length === 0 ? [] : [`An open transaction has pending offsets for ${formatPartitions(waiting)}.`]
}

function explainStalledMembers(partitions: readonly GroupPartition[], now: number): string[] {
  const stuck = partitions.filter(
    ({ member, lag, committedAt }) =>
      member !== null &&
      lag !== null &&
      lag > 0 &&
      committedAt !== null &&
      now - Date.parse(committedAt) > STALLED_COMMIT_MS,
  )
  return stuck.slice(0, 3).map(({ topic, partition, member, lag, committedAt }) => {
    const since = formatTimeAgo(Date.parse(committedAt!), now)
    return (
      `Member ${member} may be slow or stuck. ` +
      `Its last commit for ${topic}/${partition} was ${since}, and the lag is ${formatCountWithNoun(lag!, 'record')}.`
    )
  })
}

function explainHotPartition(partitions: readonly GroupPartition[], lag: number): string[] {
  if (partitions.length < HOT_PARTITIONS_MIN || lag < HOT_LAG_MIN) return []
  const most = partitions.reduce((a, b) => ((b.lag ?? 0) > (a.lag ?? 0) ? b : a))
  const share = (most.lag ?? 0) / lag
  if (share < HOT_SHARE) return []
  return [
    `Partition ${most.topic}/${most.partition} accounts for ${Math.round(share * 100)}% of the lag. A ` +
      'likely cause is that many records have the same key and therefore go to this partition.',
  ]
}

function explainIdleMembers({ members, partitions }: Group): string[] {
  const without = members.filter(({ assignment, target }) => assignment.length === 0 && target.length === 0)
  if (without.length === 0) return []
  return [
    `No partitions are assigned to ${formatCount(without.length)} of the ${members.length} members. The ` +
      `group reads only ${formatCountWithNoun(partitions.length, 'partition')}, and each partition is ` +
      'assigned to one member.',
  ]
}

function formatPartitions(partitions: readonly GroupPartition[]): string {
  return partitions.map(({ topic, partition }) => `${topic}/${partition}`).join(', ')
}
