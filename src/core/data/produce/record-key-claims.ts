// Decides between simultaneous requests that send one record idempotency key to different partitions. A lookup claims each
// key for its partition, at the leader of the topic's lowest partition. A request that loses repeats its lookup until it
// finds the winner's record, or the claim expires. Claims are not released, so they cost no further message.

import { readU32 } from '../../foundation/base/index.ts'
import { findPartition, type TopicImage } from '../../cluster/metadata/index.ts'
import type { RecordKeyQuery } from '../contracts/index.ts'

/** The time that a request has between its lookup and its append. */
export const CLAIM_LIFETIME_MS = 10_000
const CLAIMS_PER_GENERATION = 50_000

interface Claim {
  readonly partition: number
  readonly partitionCount: number
  readonly expiresAtMs: number
}

export class RecordKeyClaims {
  #recent = new Map<number, Claim>()
  #older = new Map<number, Claim>()

  /** Returns the indexes of the keys that are claimed for another partition. The request was routed with `partitionCount`. */
  claim(topic: TopicImage, partitionCount: number, keys: readonly RecordKeyQuery[], nowMs: number): number[] {
    if (this.#recent.size >= CLAIMS_PER_GENERATION) [this.#older, this.#recent] = [this.#recent, new Map()]
    const isValid = (claim: Claim): boolean =>
      claim.expiresAtMs > nowMs &&
      claim.partitionCount >= partitionCount &&
      findPartition(topic, claim.partition)?.state === 'active'
    const contested: number[] = []
    for (const [index, { keyHash, partition }] of keys.entries()) {
      if (partition === null) continue
      // A collision of these 53 bits only delays a request.
      const id = readU32(keyHash, 0) * 2 ** 21 + (readU32(keyHash, 4) >>> 11)
      const known = this.#recent.get(id) ?? this.#older.get(id)
      // A valid claim is not extended, or two requests that each hold a key of the other would wait forever.
      if (known === undefined || !isValid(known))
        this.#recent.set(id, { partition, partitionCount, expiresAtMs: nowMs + CLAIM_LIFETIME_MS })
      else if (known.partition !== partition) contested.push(index)
    }
    return contested
  }
}
