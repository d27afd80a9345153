// Allocates producer ids that are unique across all data folders that a cluster has ever had.
//
// An id is a 29-bit random prefix × 2^24 + a counter. Each process picks its own prefix before its first allocation,
// and the allocation records contain it. After a folder is wiped or restored from a backup, the new process picks
// another prefix. An id issued after the backup is therefore never issued again, and is rejected as unallocated.
//
// Brokers receive ids in blocks, so that registering a producer rarely waits for the metadata log. Ids left in a block
// when a process exits are never used.

import { assert, lowestKafkaProducerIdAt } from '../../../foundation/base/index.ts'
import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { ClusterReply } from '../reply-schemas.ts'
import type { ClusterCommandOf } from '../command-schemas.ts'
import type { ClusterImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import {
  producerIdEndOfPrefix,
  firstProducerIdOfPrefix,
  KAFKA_PRODUCER_ID_PREFIX,
  PRODUCER_ID_PREFIX_MIN,
  PRODUCER_ID_PREFIX_COUNT,
} from '../producer-id-prefix.ts'

/** Maximum size of a block. Larger requests are capped. */
const BLOCK_IDS_MAX = 2 ** 16

/**
 * The producer id prefix of this process. It outlives the state machine, which is recreated whenever its state is
 * reloaded.
 */
export class ProducerIdPrefixAllocator {
  readonly #random32: () => number
  #current: number | null = null

  constructor(random32: () => number) {
    this.#random32 = random32
  }

  /**
   * Returns the current prefix if it has `count` ids left. Otherwise picks a new prefix that the metadata has never
   * used.
   */
  ensureCapacity(image: ClusterImage, count: number): number {
    while (this.#current === null || nextIdOf(image, this.#current) + count > producerIdEndOfPrefix(this.#current)) {
      const drawn = PRODUCER_ID_PREFIX_MIN + (this.#random32() % (PRODUCER_ID_PREFIX_COUNT - PRODUCER_ID_PREFIX_MIN))
      if (!image.producerIdEnds.has(drawn)) this.#current = drawn
    }
    return this.#current
  }
}

export function decideAllocateProducerIds(
  image: ClusterImage,
  command: ClusterCommandOf<'allocate-producer-ids'>,
  prefix: ProducerIdPrefixAllocator,
  now: number,
): StateMachineDecision<ClusterRecord, ClusterReply> {
  const count = Math.min(Math.max(Math.trunc(command.count) || 1, 1), BLOCK_IDS_MAX)
  const firstId = command.isKafka
    ? Math.max(nextIdOf(image, KAFKA_PRODUCER_ID_PREFIX), lowestKafkaProducerIdAt(now))
    : nextIdOf(image, prefix.ensureCapacity(image, count))
  assert(Number.isSafeInteger(firstId + count), 'producer ids stay below 2^53')
  return {
    records: [{ kind: 'producer-ids-allocated', nextProducerId: firstId + count }],
    reply: { kind: 'producer-ids', firstId, count },
  }
}

function nextIdOf(image: ClusterImage, prefix: number): number {
  return image.producerIdEnds.get(prefix) ?? firstProducerIdOfPrefix(prefix)
}
