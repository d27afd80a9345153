// A partition that another broker leads, read from this broker's own replica by clients that ask for the nearest one. It tells what it has
// and knows to be committed, which may be less than its leader has: that is no error, and what is missing is waited for.

import type { TopicImage } from '../cluster/index.ts'
import type { Partition } from '../partition/index.ts'
import type { ReplicaRefusal } from '../contracts/index.ts'
import { ReadReplica } from './read-replica.ts'
import type { ReplicaContext } from './replica.ts'

export class FollowedReplica extends ReadReplica {
  readonly #onAdvance: ReplicaContext['onAdvance']

  constructor(topic: TopicImage, partition: number, live: Partition, { nodeId, onAdvance }: ReplicaContext) {
    super(topic, partition, live, nodeId)
    this.#onAdvance = onAdvance
  }

  get mayBeBehind(): boolean {
    return true
  }

  /** Since its start it has not heard from a leader how much of its log is committed. */
  get isCommitUnknown(): boolean {
    return this.highWatermark === this.startOffset && this.endOffset > this.startOffset
  }

  /** It never says that something is not there: that may be at the leader. */
  isConfirmed(): Promise<boolean> {
    return Promise.resolve(true)
  }

  /** The high watermark has risen. */
  moved(): void {
    this.#onAdvance(this)
  }

  /** Whoever reads it looks for another place. */
  endReads(end: ReplicaRefusal['kind']): void {
    this.ending ??= end
    this.moved()
  }
}
