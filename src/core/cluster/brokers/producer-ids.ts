// Producer ids, unique over every data folder that a cluster ever had: 29 random bits (the prefix) × 2^24 + a counter. A process
// draws its own prefix before its first allocation, and the records of the allocations name it. A folder that was wiped, and one
// that was restored from a backup, is served by another process, which draws another prefix: an id that was handed out after the
// backup was taken is never handed out again, and is refused as not allocated.
//
// Ids are handed to brokers in blocks, so that registering a producer rarely waits for the metadata log. The ids of a block that
// are left when a process ends are never used.

import { assert } from '../../base/index.ts'
import type { Decision } from '../../machine/index.ts'
import type { AllocateProducerIds, ClusterReply } from '../commands.ts'
import type { ClusterImage } from '../image.ts'
import type { ClusterRecord } from '../records.ts'
import { endOfPrefix, firstIdOf, PREFIX_MIN, PREFIXES } from '../producer-id-prefix.ts'

/** A peer that asks for more gets so many. */
const BLOCK_IDS_MAX = 2 ** 16

/** The prefix of this process. It outlives the machine, which is made anew when its state is loaded again. */
export class ProducerIdPrefix {
  readonly #random32: () => number
  #current: number | null = null

  constructor(random32: () => number) {
    this.#random32 = random32
  }

  /** A prefix of this process with room for `count` ids: the one it has, or another that this history has not seen. */
  withRoom(image: ClusterImage, count: number): number {
    while (this.#current === null || nextIdOf(image, this.#current) + count > endOfPrefix(this.#current)) {
      const drawn = PREFIX_MIN + (this.#random32() % (PREFIXES - PREFIX_MIN))
      if (!image.producerIdEnds.has(drawn)) this.#current = drawn
    }
    return this.#current
  }
}

export function decideProducerIds(
  image: ClusterImage,
  command: AllocateProducerIds,
  prefix: ProducerIdPrefix,
): Decision<ClusterRecord, ClusterReply> {
  const count = Math.min(Math.max(Math.trunc(command.count) || 1, 1), BLOCK_IDS_MAX)
  const firstId = nextIdOf(image, prefix.withRoom(image, count))
  assert(Number.isSafeInteger(firstId + count), 'producer ids stay below 2^53')
  return {
    records: [{ kind: 'producer-ids-allocated', nextProducerId: firstId + count }],
    reply: { kind: 'producer-ids', firstId, count },
  }
}

function nextIdOf(image: ClusterImage, prefix: number): number {
  return image.producerIdEnds.get(prefix) ?? firstIdOf(prefix)
}
