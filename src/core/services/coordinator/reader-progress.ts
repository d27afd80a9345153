// How far the queues or groups of a topic have come. Every field is an extreme over the readers, so the answers of
// several coordinators combine into one.

import { type Infer, schema } from '../../foundation/base/index.ts'
import { isWorkHolder } from '../../data/forwarding/index.ts'

const { isCount, isPartitionNumber, isString, nullable, optional } = schema

export const PARTITION_PROGRESS_SCHEMA = {
  partition: isPartitionNumber,
  /** The first offset that has not been read. */
  nextOffset: isCount,
  /** The first unfinished offset, and the reader that needs it. */
  firstOffset: isCount,
  holder: isWorkHolder,
  /** The reader that is at `nextOffset`, if that is not `holder`. */
  slowest: optional(isWorkHolder),
  /** The leader epoch of the last record that was read, and of the last data loss that was noticed. Both reveal reused offsets. */
  epoch: nullable(isCount),
  lossEpoch: isCount,
  /** The highest offset that a group has committed without an epoch, or 0. It may lie past the end of the log. */
  uncheckedOffset: isCount,
}

export type PartitionProgress = Infer<typeof PARTITION_PROGRESS_SCHEMA>

export const CLAIM_SCHEMA = {
  /** Null stands for all records. */
  tag: nullable(isString),
  /** The reader may have skipped the records that were appended before this time. */
  since: isCount,
  createdAt: isCount,
}

/** Selects the records that a reader processes. A record that every reader skips has not been finished by anyone. */
export type Claim = Infer<typeof CLAIM_SCHEMA>

/** Further claims are ignored, which leaves their records to retention. */
export const CLAIMS_MAX = 2_000

export interface ReaderProgress {
  readonly kind: 'progress'
  /** Has every partition, or none if the topic has no readers. */
  readonly partitions: readonly PartitionProgress[]
  readonly queueCount: number
  /** Number of queues that have `deleteDone`. */
  readonly deletingCount: number
  readonly claims: readonly Claim[]
  /** The records from these offsets on are held for the successor of a deleted or changed queue. */
  readonly reserved: readonly { readonly partition: number; readonly offset: number }[]
}

/** Returns one entry for each partition. */
export function combineProgress(entries: Iterable<PartitionProgress>): PartitionProgress[] {
  const combined = new Map<number, PartitionProgress>()
  for (const one of entries) {
    const known = combined.get(one.partition) ?? one
    const { slowest: _, ...first } = one.firstOffset < known.firstOffset ? one : known
    const { holder, slowest = holder } = one.nextOffset < known.nextOffset ? one : known
    combined.set(one.partition, {
      ...first,
      ...(slowest !== first.holder && { slowest }),
      nextOffset: Math.min(known.nextOffset, one.nextOffset),
      epoch: known.epoch === null ? one.epoch : Math.min(known.epoch, one.epoch ?? Infinity),
      lossEpoch: Math.min(known.lossEpoch, one.lossEpoch),
      uncheckedOffset: Math.max(known.uncheckedOffset, one.uncheckedOffset),
    })
  }
  return [...combined.values()]
}

/** Returns one claim for each tag, beginning with the claim to all records. */
export function combineClaims(claims: readonly Claim[]): Claim[] {
  const widen = (a: Claim, b: Claim): Claim => ({
    tag: a.tag,
    since: Math.min(a.since, b.since),
    createdAt: Math.min(a.createdAt, b.createdAt),
  })
  return Array.from(Map.groupBy(claims, ({ tag }) => tag).values(), (alike) => alike.reduce(widen))
    .sort((a, b) => Number(b.tag === null) - Number(a.tag === null))
    .slice(0, CLAIMS_MAX)
}
