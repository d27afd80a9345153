// Derives the likely causes of a group's lag from its members and partitions, in the order in which an operator should
// check them.

import type { Group, GroupPartition } from '../../../../../openapi/client/types.gen.ts'
import { ago, count, counted, span } from '../parts/format.ts'

/** A member that has lag and has not committed for this long is reported as possibly stuck. */
const SILENT_MS = 60_000
/** A partition with at least this share of the total lag is reported as hot. */
const HOT_SHARE = 0.6
const HOT_PARTITIONS_MIN = 3

export function lagOf(partitions: readonly GroupPartition[]): number {
  return partitions.reduce((sum, { lag }) => sum + (lag ?? 0), 0)
}

export function reasonsOf(group: Group, now = Date.now()): string[] {
  const { members, partitions, emptySince } = group
  const lag = lagOf(partitions)
  if (members.length === 0) {
    if (lag === 0) return []
    const since = emptySince === null ? '' : ` for ${span(now - Date.parse(emptySince))}`
    return [`The group has unread records, but has had no members${since}. Start a consumer.`]
  }
  return [...changing(group), ...held(partitions), ...silent(partitions, now), ...hot(partitions, lag), ...idle(group)]
}

function changing({ state, members }: Group): string[] {
  if (state === 'assigning') return ['The group leader has not assigned the partitions yet.']
  const slow = members.filter((member) => member.revoke.length > 0).map(({ member }) => member)
  return slow.length === 0 ? [] : [`The rebalance is waiting for ${slow.join(', ')} to release revoked partitions.`]
}

function held(partitions: readonly GroupPartition[]): string[] {
  const waiting = partitions.filter(({ pending }) => pending !== null)
  return waiting.length === 0 ? [] : [`An open transaction has pending offsets for ${placesOf(waiting)}.`]
}

function silent(partitions: readonly GroupPartition[], now: number): string[] {
  const stuck = partitions.filter(
    ({ member, lag, committedAt }) =>
      member !== null && lag !== null && lag > 0 && committedAt !== null && now - Date.parse(committedAt) > SILENT_MS,
  )
  return stuck.slice(0, 3).map(({ topic, partition, member, lag, committedAt }) => {
    const since = ago(Date.parse(committedAt!), now)
    return (
      `Member ${member} may be slow or stuck. ` +
      `Its last commit for ${topic}/${partition} was ${since}, and the lag is ${counted(lag!, 'record')}.`
    )
  })
}

function hot(partitions: readonly GroupPartition[], lag: number): string[] {
  if (partitions.length < HOT_PARTITIONS_MIN || lag === 0) return []
  const most = partitions.reduce((a, b) => ((b.lag ?? 0) > (a.lag ?? 0) ? b : a))
  const share = (most.lag ?? 0) / lag
  if (share < HOT_SHARE) return []
  return [
    `Partition ${most.topic}/${most.partition} accounts for ${Math.round(share * 100)}% of the lag. Most records ` +
      `may share a few keys.`,
  ]
}

function idle({ members, partitions }: Group): string[] {
  const without = members.filter(({ assignment, target }) => assignment.length === 0 && target.length === 0)
  if (without.length === 0) return []
  return [
    `No partitions are assigned to ${count(without.length)} of the ${members.length} members. The group reads only ` +
      `${counted(partitions.length, 'partition')}.`,
  ]
}

function placesOf(partitions: readonly GroupPartition[]): string {
  return partitions.map(({ topic, partition }) => `${topic}/${partition}`).join(', ')
}
