// Issues producer ids from blocks that the controller allocates, so that a new producer rarely waits for a commit. Also
// checks that the id in a produce request has been allocated.

import type { ClusterImage } from '../cluster/index.ts'
import type { Forwarding } from './forwarding.ts'
import type { MetadataReply } from './metadata.ts'

const BLOCK_IDS = 1_000
/** The epoch of an id that is not bound to a principal. The HTTP layer uses other epochs to identify an owner. */
const EPOCH = 0

export type NewProducer = { producerId: number; producerEpoch: number } | MetadataReply

/** `not-known` means that another broker may have issued the id and no controller is available to confirm it. */
export type Grant = 'granted' | 'not-granted' | 'not-known'

interface ProducerIdsContext {
  readonly forwarding: Pick<Forwarding, 'submit'>
  readonly metadata: { readonly image: ClusterImage }
  /** True for a standalone broker, whose image always contains every allocation. */
  readonly isAlone: boolean
}

export class ProducerIds {
  readonly #context: ProducerIdsContext
  #nextId = 0
  #endId = 0
  #block: Promise<MetadataReply> | null = null

  constructor(context: ProducerIdsContext) {
    this.#context = context
  }

  async next(): Promise<NewProducer> {
    while (this.#nextId >= this.#endId) {
      this.#block ??= this.#context.forwarding.submit({ kind: 'allocate-producer-ids', count: BLOCK_IDS })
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
    return { producerId: this.#nextId++, producerEpoch: EPOCH }
  }

  /**
   * Checks whether the cluster has issued this id, so that a client cannot write under a future producer's id. If the
   * local image does not contain it, another broker may have just allocated it, so the image is first brought up to
   * date. Unissued ids of this broker's own block are rejected. Other brokers' blocks are accepted in full, because
   * their progress is unknown.
   */
  grantOf(producerId: number): Grant | Promise<Grant> {
    if (producerId >= this.#nextId && producerId < this.#endId) return 'not-granted'
    const { metadata, isAlone } = this.#context
    if (metadata.image.isProducerId(producerId)) return 'granted'
    return isAlone ? 'not-granted' : this.#grantByNow(producerId)
  }

  async #grantByNow(producerId: number): Promise<Grant> {
    const { forwarding, metadata } = this.#context
    const looked = await forwarding.submit({ kind: 'look' })
    if (metadata.image.isProducerId(producerId)) return 'granted'
    return looked.kind === 'done' ? 'not-granted' : 'not-known'
  }
}
