// Issues producer ids from blocks that the controller allocates, so that a new producer rarely waits for a commit. Also
// checks that the id in a produce request has been allocated.

import { isKafkaSessionId } from '../../foundation/base/index.ts'
import type { ClusterImage } from '../metadata/index.ts'
import type { CommandForwarder } from './command-forwarder.ts'
import type { MetadataBarrier } from './metadata-barrier.ts'
import type { MetadataReply } from './metadata.ts'

const IDS_PER_BLOCK = 1_000
/**
 * The producer epoch that is used if no principal owns the producer id. If the id has an owner, the HTTP layer uses the
 * epoch to identify that owner.
 */
const UNOWNED_PRODUCER_EPOCH = 0

export type ProducerIdResult = { producerId: number; producerEpoch: number } | MetadataReply

/** `not-known` means that another broker may have issued the id and no controller is available to confirm it. */
export type ProducerIdStatus = 'granted' | 'not-granted' | 'not-known'

interface ProducerIdsContext {
  readonly forwarding: Pick<CommandForwarder, 'submit'>
  readonly barrier: Pick<MetadataBarrier, 'pass'>
  readonly metadata: { readonly image: ClusterImage }
  /** True for a standalone broker, whose image always contains every allocation. */
  readonly isAlone: boolean
}

export class ProducerIdAllocator {
  readonly #context: ProducerIdsContext
  #nextId = 0
  #endId = 0
  #block: Promise<MetadataReply> | null = null
  /** The Kafka ids that will be requested when the previous allocation has ended. */
  #kafkaBlock: { count: number; readonly reply: Promise<MetadataReply> } | null = null
  #lastKafkaReply: Promise<unknown> = Promise.resolve()

  constructor(context: ProducerIdsContext) {
    this.#context = context
  }

  async next(): Promise<ProducerIdResult> {
    while (this.#nextId >= this.#endId) {
      this.#block ??= this.#context.forwarding.submit({ kind: 'allocate-producer-ids', count: IDS_PER_BLOCK })
      const block = this.#block
      const reply = await block
      if (this.#block === block) {
        this.#block = null
        if (reply.kind === 'producer-ids') {
          this.#nextId = reply.firstId
          this.#endId = reply.firstId + reply.count
        }
      }
      if (reply.kind !== 'producer-ids') return reply
    }
    return { producerId: this.#nextId++, producerEpoch: UNOWNED_PRODUCER_EPOCH }
  }

  /**
   * Allocates the id of a Kafka producer. Such an id shows when it was issued, so none is kept in stock. Concurrent calls
   * share one allocation instead. Each call takes two ids, and returns the one that suits its use.
   */
  async nextForKafka(use: 'plain' | 'session'): Promise<ProducerIdResult> {
    if (this.#kafkaBlock === null || this.#kafkaBlock.count === IDS_PER_BLOCK) {
      const allocate = (): Promise<MetadataReply> => {
        if (this.#kafkaBlock === block) this.#kafkaBlock = null
        return this.#context.forwarding.submit({ kind: 'allocate-producer-ids', count: 2 * block.count, isKafka: true })
      }
      const block = { count: 0, reply: this.#lastKafkaReply.then(allocate) }
      this.#kafkaBlock = block
      this.#lastKafkaReply = block.reply
    }
    const index = this.#kafkaBlock.count++
    const reply = await this.#kafkaBlock.reply
    if (reply.kind !== 'producer-ids') return reply
    const id = reply.firstId + 2 * index
    return { producerId: isKafkaSessionId(id) === (use === 'session') ? id : id + 1, producerEpoch: 0 }
  }

  /**
   * Checks whether the cluster has issued this producer id, so that a client cannot use an id that a later producer
   * will receive. If the local metadata image lacks the id, the image is first brought up to date, because another
   * broker may have just allocated it.
   *
   * Brokers issue ids from preallocated blocks. Ids in this broker's block are accepted only once they are issued. All
   * ids in another broker's block are accepted, because this broker cannot know which of them are issued.
   */
  checkIssued(producerId: number): ProducerIdStatus | Promise<ProducerIdStatus> {
    if (producerId >= this.#nextId && producerId < this.#endId) return 'not-granted'
    const { metadata, isAlone } = this.#context
    if (metadata.image.isProducerId(producerId)) return 'granted'
    return isAlone ? 'not-granted' : this.#checkAfterCatchUp(producerId)
  }

  async #checkAfterCatchUp(producerId: number): Promise<ProducerIdStatus> {
    const { barrier, metadata } = this.#context
    const refusal = await barrier.pass()
    if (metadata.image.isProducerId(producerId)) return 'granted'
    return refusal === null ? 'not-granted' : 'not-known'
  }
}
