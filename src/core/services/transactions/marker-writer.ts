// Sends the outcome of a decided transaction to its participants. A partition gets a marker in its log, which unblocks
// its readers. A group commits or discards its pending offsets. Both operations are idempotent, so they are retried
// until confirmed. Deleted participants are skipped.

import { Backoff, type TopicId } from '../../foundation/base/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { Clock, Codec } from '../../foundation/ports/index.ts'
import { createTransactionMarker } from '../../storage/record/index.ts'
import type { TransactionStateRecord } from './machine/records.ts'
import { wasCommitted } from './machine/transaction-machine.ts'
import type { PartitionWriter } from '../../data/contracts/index.ts'
import { RemoteAppendStream, type RemoteAppendStreamContext } from '../../data/forwarding/index.ts'
import { awaitCommittedAppend } from '../../data/produce/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'

export interface TransactionMarkerWriterContext {
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly routes: TopicRouter
  /** Used to append to partitions that other brokers lead. */
  readonly pipes: RemoteAppendStreamContext
  /** Checks that this broker's metadata includes all committed changes. */
  isUpToDate(): Promise<boolean>
  /**
   * Applies the transaction's outcome to a group's pending offsets. Resolves to true if the outcome is applied or the
   * group no longer exists.
   */
  readonly settleGroup: (
    group: string,
    transaction: { readonly producerId: number; readonly producerEpoch: number; readonly isCommitted: boolean },
  ) => Promise<boolean>
}

/** Initial backoff for a participant that could not be notified. It doubles with each failure. */
const BACKOFF_MS_MIN = 20
const BACKOFF_MS_MAX = 2_000

export class TransactionMarkerWriter {
  readonly #context: TransactionMarkerWriterContext

  constructor(context: TransactionMarkerWriterContext) {
    this.#context = context
  }

  /**
   * Notifies all participants. Resolves when all have confirmed. Also resolves when `isOver` returns true, in which
   * case another coordinator continues the work.
   */
  async notifyParticipants(transaction: TransactionStateRecord, isOver: () => boolean): Promise<void> {
    const { producerId, producerEpoch, partitions, groups } = transaction
    const isCommitted = wasCommitted(transaction)
    const end = { producerId, producerEpoch, isCommitted }
    const notifications: Promise<void>[] = []
    for (const { topicId, partitions: list } of partitions) {
      for (const partition of list) {
        notifications.push(this.#retryUntilConfirmed(() => this.#writeMarker(topicId, partition, end), isOver))
      }
    }
    for (const group of groups) {
      notifications.push(this.#retryUntilConfirmed(() => this.#context.settleGroup(group, end), isOver))
    }
    await Promise.all(notifications)
  }

  async #retryUntilConfirmed(notifyParticipants: () => Promise<boolean>, isOver: () => boolean): Promise<void> {
    const { timers } = this.#context
    const backoff = new Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
    while (!isOver()) {
      if (await notifyParticipants()) return
      await timers.sleep(backoff.nextDelayMs())
    }
  }

  /**
   * Writes the marker to one partition. Resolves to true if it is committed or the partition no longer exists. A
   * conflicting outcome or a later producer epoch also counts as success, because the transaction is not open there.
   * That happens if the coordinator's state was rolled back, for example by a manual election.
   */
  async #writeMarker(
    topicId: TopicId,
    partition: number,
    end: { producerId: number; producerEpoch: number; isCommitted: boolean },
  ): Promise<boolean> {
    const { routes, pipes, codec, clock } = this.#context
    const topic = routes.image.topicById(topicId)
    // The topic may still exist and be missing here only because the local metadata is stale.
    if (topic === null) return (await this.#context.isUpToDate()) && routes.image.topicById(topicId) === null
    if (!topic.partitions.some((one) => one.partition === partition)) return partition < topic.nextPartition
    const replica = routes.route(topicId)?.replica(partition) ?? null
    if (replica === null && routes.isStandalone) return false
    const writer: PartitionWriter =
      replica ?? new RemoteAppendStream(pipes, topic, partition, { acks: 'all', timeoutMs: null })
    const marker = createTransactionMarker(codec, { ...end, atMs: clock.now() })
    const offered = await awaitCommittedAppend(writer, writer.append(marker, null))
    writer.end()
    const { kind } = offered.kind === 'refused' ? offered.refusal : offered
    return kind === 'kept' || kind === 'transaction-ended' || kind === 'producer-fenced'
  }
}
