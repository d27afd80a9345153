// Tells the partitions and groups of a decided transaction how it has ended: a partition by a marker in its log, which ends what is held
// back there, a group by settling its offsets. Both may be told again without effect, so everybody is told until they say that they know;
// nobody has to be told who is gone.

import type { TopicId } from '../base/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Clock, Codec } from '../ports/index.ts'
import { transactionMarker } from '../record/index.ts'
import type { TransactionChanged } from './machine/records.ts'
import { wasCommitted } from './machine/transaction-machine.ts'
import type { AppendPlace } from '../contracts/index.ts'
import { AppendPipe, type AppendPipeContext } from '../remote/index.ts'
import { keptAppend } from '../produce/index.ts'
import type { TopicRoutes } from '../replicas/index.ts'

export interface EndTellerContext {
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly routes: TopicRoutes
  /** For partitions that other brokers lead. */
  readonly pipes: AppendPipeContext
  /** Whether the metadata of this broker has every change by now. */
  isUpToDate(): Promise<boolean>
  /** Resolves to whether the group knows, or is gone. */
  readonly settleGroup: (
    group: string,
    transaction: { readonly producerId: number; readonly producerEpoch: number; readonly isCommitted: boolean },
  ) => Promise<boolean>
}

/** Who could not be told is tried again after this, and then ever more rarely. */
const AGAIN_MS_MIN = 20
const AGAIN_MS_MAX = 2_000

export class EndTeller {
  readonly #context: EndTellerContext

  constructor(context: EndTellerContext) {
    this.#context = context
  }

  /** Resolves when all know, or `isOver`: then another coordinator goes on. */
  async tell(transaction: TransactionChanged, isOver: () => boolean): Promise<void> {
    const { producerId, producerEpoch, partitions, groups } = transaction
    const isCommitted = wasCommitted(transaction)
    const end = { producerId, producerEpoch, isCommitted }
    const told: Promise<void>[] = []
    for (const { topicId, partitions: list } of partitions) {
      for (const partition of list) {
        told.push(this.#untilKnown(() => this.#tellPartition(topicId, partition, end), isOver))
      }
    }
    for (const group of groups) {
      told.push(this.#untilKnown(() => this.#context.settleGroup(group, end), isOver))
    }
    await Promise.all(told)
  }

  async #untilKnown(tell: () => Promise<boolean>, isOver: () => boolean): Promise<void> {
    const { timers } = this.#context
    for (let waitMs = AGAIN_MS_MIN; !isOver(); waitMs = Math.min(waitMs * 2, AGAIN_MS_MAX)) {
      if (await tell()) return
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + waitMs, { expire: resolve }))
    }
  }

  /**
   * Resolves to whether the marker is committed in the partition, or the partition is gone. One that knows another end of it, or that of a
   * later one of its producer, holds nothing of it open: the coordinator has gone back to an earlier state, as after an election by hand.
   */
  async #tellPartition(
    topicId: TopicId,
    partition: number,
    end: { producerId: number; producerEpoch: number; isCommitted: boolean },
  ): Promise<boolean> {
    const { routes, pipes, codec, clock } = this.#context
    const topic = routes.image.topicById(topicId)
    // This broker may not have heard of it yet.
    if (topic === null) return (await this.#context.isUpToDate()) && routes.image.topicById(topicId) === null
    if (!topic.partitions.some((one) => one.partition === partition)) return partition < topic.nextPartition
    const replica = routes.route(topicId)?.replica(partition) ?? null
    if (replica === null && !routes.spans) return false
    const place: AppendPlace = replica ?? new AppendPipe(pipes, topic, partition, { acks: 'all', timeoutMs: null })
    const marker = transactionMarker(codec, { ...end, atMs: clock.now() })
    const offered = await keptAppend(place, place.append(marker, null))
    place.end()
    const { kind } = offered.kind === 'refused' ? offered.refusal : offered
    return kind === 'kept' || kind === 'transaction-ended' || kind === 'producer-fenced'
  }
}
