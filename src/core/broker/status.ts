// How a broker is, as readiness and metrics see it: values of the moment, gathered when asked for.

import type { Metadata } from '../control/index.ts'
import type { DiskSpace } from '../volume/index.ts'
import type { Waiting } from '../contracts/index.ts'
import type { Replicas } from '../replicas/index.ts'

/** Where a broker is between its start and its end; one object that all its parts see. */
export class Lifecycle {
  phase: 'starting' | 'ready' | 'closing' = 'starting'
}

export interface BrokerStatus {
  phase: Lifecycle['phase']
  leaderEpoch: number
  topics: number
  readonly partitions: number
  /** Reads that wait for records. */
  waiters: number
  disk: Pick<DiskSpace, 'level' | 'isLow' | 'freeBytes' | 'totalBytes' | 'freeBytesMin' | 'freeBytesAgain'>
  /** Null before the quorum has been opened. */
  raft: { readonly term: number; readonly commitIndex: number } | null
}

/** The parts of a broker that its status is read from. */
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
    // Counted only for who asks for it: there may be very many.
    get partitions() {
      return replicas.count
    },
    waiters: waiting.count,
    disk: space,
    raft: metadata.quorum.raft,
  }
}
