// Remembers the batches of one connection that await a retry. A partition that does not know a producer may accept any
// first sequence, so it must not be offered a later batch while an earlier one has been refused.

import { KAFKA_SEQUENCES, limits } from '../../../core/foundation/base/index.ts'
import type { ProducerFields } from '../records/inbound-batch.ts'

/** Kafka's default delivery timeout. After it, the retry has gone to another leader or has been given up. */
const RETRY_WITHIN_MS = 120_000

export class RefusedSequences {
  /** The earliest refused batch of each partition, oldest first. */
  readonly #refused = new Map<string, ProducerFields & { readonly atMs: number }>()

  hasEarlier(topic: string, partition: number, batch: ProducerFields, nowMs: number): boolean {
    const refused = this.#refused.size === 0 ? undefined : this.#refused.get(`${partition}/${topic}`)
    if (refused?.producerId !== batch.producerId || refused.producerEpoch !== batch.producerEpoch) return false
    const distance = (batch.baseSequence - refused.baseSequence + KAFKA_SEQUENCES) % KAFKA_SEQUENCES
    return distance > 0 && distance < KAFKA_SEQUENCES / 2 && nowMs - refused.atMs < RETRY_WITHIN_MS
  }

  noteRefused(topic: string, partition: number, batch: ProducerFields, nowMs: number): void {
    if (this.hasEarlier(topic, partition, batch, nowMs)) return
    this.#refused.set(`${partition}/${topic}`, { ...batch, atMs: nowMs })
    if (this.#refused.size > limits.PARTITIONS_PER_TOPIC_MAX) this.#refused.delete(this.#refused.keys().next().value!)
  }

  noteAppended(topic: string, partition: number): void {
    if (this.#refused.size > 0) this.#refused.delete(`${partition}/${topic}`)
  }
}
