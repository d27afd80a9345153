// Remembers the batches of one connection that await a retry. A partition that does not know a producer may accept any
// first sequence, so it must not be offered a later batch while an earlier one has been refused.
//
// A client retries its oldest unacknowledged batch first. A retry therefore shows that no earlier batch is on its way.

import { KAFKA_SEQUENCES, limits } from '../../../../core/foundation/base/index.ts'
import type { ProducerFields } from '../records/inbound-batch.ts'

/** Kafka's default delivery timeout. After it, the retry has gone to another leader or has been given up. */
const RETRY_WITHIN_MS = 120_000

interface RefusedBatch extends ProducerFields {
  readonly atMs: number
  readonly isRetriable: boolean
}

export class RefusedSequences {
  /** The earliest refused batch of each partition, oldest first. */
  readonly #refused = new Map<string, RefusedBatch>()

  /** Returns the refused batch that `batch` repeats or follows, if there is one. */
  find(topic: string, partition: number, batch: ProducerFields, nowMs: number): RefusedBatch | null {
    const refused = this.#refused.size === 0 ? undefined : this.#refused.get(`${partition}/${topic}`)
    if (refused?.producerId !== batch.producerId || refused.producerEpoch !== batch.producerEpoch) return null
    const distance = (batch.baseSequence - refused.baseSequence + KAFKA_SEQUENCES) % KAFKA_SEQUENCES
    return distance < KAFKA_SEQUENCES / 2 && nowMs - refused.atMs < RETRY_WITHIN_MS ? refused : null
  }

  noteRefused(topic: string, partition: number, batch: RefusedBatch): void {
    const known = this.find(topic, partition, batch, batch.atMs)
    // A client may give up a batch that can never be stored. The next one then becomes its oldest.
    if (known?.isRetriable && known.baseSequence !== batch.baseSequence) return
    this.#refused.set(`${partition}/${topic}`, batch)
    if (this.#refused.size > limits.PARTITIONS_PER_TOPIC_MAX) this.#refused.delete(this.#refused.keys().next().value!)
  }

  noteAppended(topic: string, partition: number): void {
    if (this.#refused.size > 0) this.#refused.delete(`${partition}/${topic}`)
  }
}
