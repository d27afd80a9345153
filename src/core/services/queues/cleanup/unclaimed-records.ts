// Selects the records that every reader has skipped. They may be the jobs of a queue that does not exist yet, so `keep`
// leaves them to retention instead of deleting them as finished.

import { limits } from '../../../foundation/base/index.ts'
import type { UnfinishedRecords } from '../../../storage/log/index.ts'
import type { Partition } from '../../../storage/partition/index.ts'
import { appendedAtOf } from '../../../storage/record/index.ts'
import type { Claim } from '../../coordinator/index.ts'
import { tagsOf } from '../../redelivery/index.ts'

/** Returns the time from which every record is claimed, or infinity. */
export function allClaimedSince(claims: readonly Claim[]): number {
  return claims.find(({ tag }) => tag === null)?.since ?? Infinity
}

/** Whether the topic's first readers are new. The records that they skip may be past their retention already. */
export function awaitsMoreReaders(claims: readonly Claim[], now: number): boolean {
  return allClaimedSince(claims) > 0 && claims.every(({ createdAt }) => now - createdAt < limits.QUEUE_HANDOVER_MS)
}

/** Adds the unclaimed records from offset `from` on to the unfinished ones. */
export function withUnclaimed(
  unfinished: UnfinishedRecords,
  claims: readonly Claim[],
  from: number,
  log: Pick<Partition, 'wallMsOf'>,
): UnfinishedRecords {
  const allSince = allClaimedSince(claims)
  let isClaimed: (ordinal: number) => boolean
  const openBatch = (bytes: Uint8Array, at: number): typeof isClaimed => {
    const appendedAt = log.wallMsOf(appendedAtOf(bytes, at))
    if (appendedAt >= allSince) return () => true
    const tagged = tagsOf(bytes, at, new Set(claims.flatMap(({ tag, since }) => (appendedAt >= since ? [tag!] : []))))
    return (ordinal) => tagged?.reader.matches(ordinal, tagged.mask) === true
  }
  const has: UnfinishedRecords['has'] = (record, bytes, at, ordinal) => {
    if (ordinal === 0) isClaimed = openBatch(bytes, at)
    return unfinished.has(record, bytes, at, ordinal) || (record.offset >= from && !isClaimed(ordinal))
  }
  return { ...unfinished, hasUncounted: true, has }
}
