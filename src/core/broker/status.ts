// The current status of a broker, collected on demand for readiness checks and metrics.

import type { Metadata } from '../control/index.ts'
import type { DiskSpace } from '../volume/index.ts'
import type { Waiting } from '../contracts/index.ts'
import type { Replicas } from '../replicas/index.ts'

/** The broker's lifecycle phase. All components share one instance. */
export class Lifecycle {
  phase: 'starting' | 'ready' | 'closing' = 'starting'
}

export interface BrokerStatus {
  phase: Lifecycle['phase']
  leaderEpoch: number
  topics: number
  readonly partitions: number
  /** Number of fetches that are waiting for records. */
  waiters: number
  disk: Pick<DiskSpace, 'level' | 'isLow' | 'freeBytes' | 'totalBytes' | 'freeBytesMin' | 'freeBytesAgain'>
  /** The state of the metadata quorum. Null until the quorum is open. */
  raft: { readonly term: number; readonly commitIndex: number } | null
}

/** The components from which the status is collected. */
interface StatusSources {
  readonly lifecycle: Lifecycle
  readonly metadata: Metadata
  readonly replicas: Replicas
  readonly waiting: Waiting
  readonly space: DiskSpace
}

export function statusOf({ lifecycle, metadata, replicas, waiting, space }: StatusSources): BrokerStatus {
  return {
    phase: lifecycle.phase,
    leaderEpoch: metadata.leaderEpoch,
    topics: metadata.image.topicCount,
    // Computed lazily, because there can be very many partitions.
    get partitions() {
      return replicas.count
    },
    waiters: waiting.count,
    disk: space,
    raft: metadata.quorum.raft,
  }
}
