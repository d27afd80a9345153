// Collects replication lag and throughput for metrics. The values are read at scrape time from the state that each
// leader tracks for its followers.

import { forEachTimeSliced } from '../../foundation/base/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { LocalPartition } from '../replicas/index.ts'

export interface ReplicationStatus {
  /** For each follower broker, its maximum lag across the partitions that this broker leads. */
  readonly lags: ReadonlyMap<number, { readonly bytes: number; readonly ms: number }>
  /** Number of local replicas that contain corrupt batches. */
  readonly damagedCount: number
  /** Bytes that newly added replicas still have to copy from this broker. */
  readonly movingBytes: number
  /** Bytes of batches sent to each follower broker. */
  readonly sentBytes: ReadonlyMap<number, number>
  /** Bytes of batches fetched from each leader broker. */
  readonly fetchedBytes: ReadonlyMap<number, number>
}

export async function measureReplicationLag(
  localPartition: Iterable<LocalPartition>,
  clock: Clock,
): Promise<Pick<ReplicationStatus, 'lags' | 'movingBytes' | 'damagedCount'>> {
  const lags = new Map<number, { bytes: number; ms: number }>()
  let movingBytes = 0
  let damagedCount = 0
  await forEachTimeSliced(clock, localPartition, ({ live, image }) => {
    if (live.damage !== null) damagedCount++
    for (const { nodeId, bytes, ms } of live.followerLags) {
      const worst = lags.get(nodeId) ?? { bytes: 0, ms: 0 }
      lags.set(nodeId, { bytes: Math.max(worst.bytes, bytes), ms: Math.max(worst.ms, ms) })
      if (image?.adding.includes(nodeId) === true) movingBytes += bytes
    }
  })
  return { lags, movingBytes, damagedCount }
}
