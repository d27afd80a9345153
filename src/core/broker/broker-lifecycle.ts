// The current status of a broker, collected on demand for readiness checks and metrics.

import type { MetadataService } from '../cluster/membership/index.ts'
import type { DiskSpaceMonitor } from '../storage/volume/index.ts'
import type { FetchWaitManager } from '../data/contracts/index.ts'
import type { ReplicaManager } from '../data/replicas/index.ts'

/** The broker's lifecycle phase. All components share one instance. */
export class BrokerLifecycle {
  /**
   * The phases follow each other in this order:
   *
   * - `leaving`: readiness fails and leaderships move, but everything is served.
   * - `draining`: clients' work in flight finishes. No read or long poll begins.
   * - `closing`: nothing is served.
   */
  phase: 'starting' | 'ready' | 'leaving' | 'draining' | 'closing' = 'starting'

  get takesNewWork(): boolean {
    return this.phase === 'ready' || this.phase === 'leaving'
  }

  get hasBegunDrain(): boolean {
    return this.phase === 'draining' || this.phase === 'closing'
  }

  /** A write can reach the broker long after its request began, because the body must arrive first. */
  get acceptsWrites(): boolean {
    return this.takesNewWork || this.phase === 'draining'
  }
}

export interface BrokerStatus {
  phase: BrokerLifecycle['phase']
  leaderEpoch: number
  topics: number
  readonly partitions: number
  /** Number of fetches that are waiting for records. */
  waiters: number
  disk: Pick<
    DiskSpaceMonitor,
    | 'level'
    | 'isLow'
    | 'freeBytes'
    | 'spareBytes'
    | 'totalBytes'
    | 'freeBytesMin'
    | 'resumeAtFreeBytes'
    | 'scarceInodes'
    | 'isOutOfInodes'
  >
  /** The state of the metadata quorum. Null until the quorum is open. */
  raft: { readonly term: number; readonly commitIndex: number } | null
}

/** The components from which the status is collected. */
interface StatusSources {
  readonly lifecycle: BrokerLifecycle
  readonly metadata: MetadataService
  readonly replicas: ReplicaManager
  readonly waiting: FetchWaitManager
  readonly space: DiskSpaceMonitor
}

export function collectBrokerStatus({ lifecycle, metadata, replicas, waiting, space }: StatusSources): BrokerStatus {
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
