// How far the brokers are behind each other, as metrics tell it: gathered when a page is written, from what leaders know of their
// followers.

import { inSlices } from '../base/index.ts'
import type { Clock } from '../ports/index.ts'
import type { HeldPartition } from '../replicas/index.ts'

export interface ReplicationStatus {
  /** By broker that follows partitions led here: of the one that is furthest behind. */
  readonly lags: ReadonlyMap<number, { readonly bytes: number; readonly ms: number }>
  /** Partitions held here whose stored bytes fail their checksum. */
  readonly damagedCount: number
  /** What new replicas of partitions led here do not have yet. */
  readonly movingBytes: number
  /** Batches that were sent to followers, by broker. */
  readonly sentBytes: ReadonlyMap<number, number>
  /** Batches that came from leaders, by broker. */
  readonly fetchedBytes: ReadonlyMap<number, number>
}

export async function lagsOf(
  held: Iterable<HeldPartition>,
  clock: Clock,
): Promise<Pick<ReplicationStatus, 'lags' | 'movingBytes' | 'damagedCount'>> {
  const lags = new Map<number, { bytes: number; ms: number }>()
  let movingBytes = 0
  let damagedCount = 0
  await inSlices(clock, held, ({ live, image }) => {
    if (live.damage !== null) damagedCount++
    for (const { nodeId, bytes, ms } of live.followerLags) {
      const worst = lags.get(nodeId) ?? { bytes: 0, ms: 0 }
      lags.set(nodeId, { bytes: Math.max(worst.bytes, bytes), ms: Math.max(worst.ms, ms) })
      if (image?.adding.includes(nodeId) === true) movingBytes += bytes
    }
  })
  return { lags, movingBytes, damagedCount }
}
