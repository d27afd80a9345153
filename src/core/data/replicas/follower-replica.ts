// Serves nearest-replica reads from a local follower. The follower exposes only the records below its own high
// watermark, which may be lower than the leader's. Readers wait for the missing records instead of getting an error.

import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { Partition } from '../../storage/partition/index.ts'
import type { ReplicaUnavailableRefusal } from '../contracts/index.ts'
import { ReadableReplica } from './read-replica.ts'
import type { ReplicaContext } from './replica.ts'

export class FollowerReplica extends ReadableReplica {
  readonly #onAdvance: ReplicaContext['onAdvance']

  constructor(topic: TopicImage, partition: number, live: Partition, { nodeId, onAdvance }: ReplicaContext) {
    super(topic, partition, live, nodeId)
    this.#onAdvance = onAdvance
  }

  get mayBeBehind(): boolean {
    return true
  }

  /** True if no leader has reported the high watermark since this replica was opened. */
  get isCommitUnknown(): boolean {
    return this.highWatermark === this.startOffset && this.endOffset > this.startOffset
  }

  /**
   * Always true. A follower never reports an offset as out of range, since the leader may have it, so it does not need
   * to confirm its role.
   */
  isConfirmed(): Promise<boolean> {
    return Promise.resolve(true)
  }

  /** Wakes the readers after the high watermark has advanced. */
  moved(): void {
    this.#onAdvance(this)
  }

  /** Stops serving reads, and wakes the readers so that they switch to another replica. */
  endReads(end: ReplicaUnavailableRefusal['kind']): void {
    this.endReason ??= end
    this.moved()
  }
}
