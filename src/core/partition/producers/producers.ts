// Tracks the epoch and the last few batches of each idempotent producer in a partition. The state depends only on the
// appended batches, so leaders, followers and log recovery produce identical state.
//
// Within an epoch, sequences are contiguous, count records and wrap at 2^32. A new epoch starts at 0. A producer is
// removed if it is idle for longer than the expiry, or if it is the least recently active one when the limit is
// exceeded. Its later batches are rejected as unknown unless it restarts at sequence 0.

import { limits } from '../../base/index.ts'

export interface ProducerBatch {
  readonly baseSequence: number
  readonly count: number
  readonly baseOffset: number
  readonly appendedAt: number
}

/** The state of one producer. It is immutable, so a snapshot only needs to keep references. */
export interface Producer {
  readonly producerId: number
  readonly epoch: number
  /** The most recent batches, oldest first. There are at most `PRODUCER_BATCHES_KEPT`. */
  readonly batches: readonly ProducerBatch[]
}

export type ProducerVerdict =
  | { kind: 'next' }
  | { kind: 'duplicate'; first: ProducerBatch }
  | { kind: 'producer-fenced'; currentEpoch: number }
  | { kind: 'sequence-gap'; expectedSequence: number; isAhead: boolean }
  | { kind: 'producer-unknown' }

const SEQUENCES = 0x1_0000_0000
const NEXT: ProducerVerdict = { kind: 'next' }
const UNKNOWN: ProducerVerdict = { kind: 'producer-unknown' }

/** A node in the list of producers, which is ordered from least to most recently active. */
interface Place {
  producer: Producer
  before: Place | null
  after: Place | null
}

export class Producers {
  readonly #byId = new Map<number, Place>()
  #longestSilent: Place | null = null
  #latest: Place | null = null
  readonly #producersMax: number
  /** Batches appended before this time have expired, even if their producer is still active. */
  #sinceMs = Number.NEGATIVE_INFINITY

  constructor(producersMax: number = limits.PRODUCERS_PER_PARTITION_MAX) {
    this.#producersMax = producersMax
  }

  get count(): number {
    return this.#byId.size
  }

  /** Returns the current producers, least recently active first. */
  capture(): readonly Producer[] {
    const producers: Producer[] = []
    for (let place = this.#longestSilent; place !== null; place = place.after) {
      producers.push(withoutOld(place.producer, this.#sinceMs))
    }
    return producers
  }

  /** Validates the epoch and sequence of a batch to be appended at `appendedAt`, without changing the state. */
  check(
    producerId: number,
    epoch: number,
    baseSequence: number,
    count: number,
    appendedAt: number,
    expiryMs: number,
  ): ProducerVerdict {
    const producer = this.#byId.get(producerId)?.producer
    if (producer === undefined || lastAppendedAt(producer) < appendedAt - expiryMs) {
      return baseSequence === 0 ? NEXT : UNKNOWN
    }
    if (epoch < producer.epoch) return { kind: 'producer-fenced', currentEpoch: producer.epoch }
    if (epoch > producer.epoch) return baseSequence === 0 ? NEXT : gap(baseSequence, 0)
    for (const first of withoutOld(producer, appendedAt - expiryMs).batches) {
      if (first.baseSequence === baseSequence && first.count === count) return { kind: 'duplicate', first }
    }
    const last = producer.batches.at(-1)!
    const expectedSequence = (last.baseSequence + last.count) % SEQUENCES
    return baseSequence === expectedSequence ? NEXT : gap(baseSequence, expectedSequence)
  }

  /** Records a batch that has been appended to the log. */
  apply(producerId: number, epoch: number, batch: ProducerBatch, expiryMs: number): void {
    this.expire(batch.appendedAt - expiryMs)
    const place = this.#byId.get(producerId)
    const known = place?.producer
    const batches = known !== undefined && known.epoch === epoch ? [...known.batches, batch] : [batch]
    if (batches.length > limits.PRODUCER_BATCHES_KEPT) batches.shift()
    if (place !== undefined) this.#leave(place)
    this.#append({ producerId, epoch, batches })
    if (this.#byId.size > this.#producersMax) this.#forget(this.#longestSilent!)
  }

  /** Removes the producers that have been idle since before `beforeMs`. */
  expire(beforeMs: number): void {
    this.#sinceMs = Math.max(this.#sinceMs, beforeMs)
    while (this.#longestSilent !== null && lastAppendedAt(this.#longestSilent.producer) < beforeMs) {
      this.#forget(this.#longestSilent)
    }
  }

  /** Restores one producer. Producers must be restored in snapshot order. */
  restore(producer: Producer): void {
    this.#append(producer)
  }

  #append(producer: Producer): void {
    const place: Place = { producer, before: this.#latest, after: null }
    if (this.#latest === null) this.#longestSilent = place
    else this.#latest.after = place
    this.#latest = place
    this.#byId.set(producer.producerId, place)
  }

  #forget(place: Place): void {
    this.#leave(place)
    this.#byId.delete(place.producer.producerId)
  }

  #leave({ before, after }: Place): void {
    if (before === null) this.#longestSilent = after
    else before.after = after
    if (after === null) this.#latest = before
    else after.before = before
  }
}

/**
 * Drops batches older than `sinceMs`. They may be gone from the log, so a replica that replays it would not know them
 * either.
 */
function withoutOld(producer: Producer, sinceMs: number): Producer {
  if (producer.batches[0].appendedAt >= sinceMs) return producer
  return { ...producer, batches: producer.batches.filter(({ appendedAt }) => appendedAt >= sinceMs) }
}

function lastAppendedAt(producer: Producer): number {
  return producer.batches.at(-1)!.appendedAt
}

/**
 * Sequence numbers wrap around, so the shorter modular distance decides whether the batch is ahead of the expected
 * sequence or before it.
 */
function gap(baseSequence: number, expectedSequence: number): ProducerVerdict {
  const distance = (baseSequence - expectedSequence + SEQUENCES) % SEQUENCES
  return { kind: 'sequence-gap', expectedSequence, isAhead: distance < SEQUENCES / 2 }
}
