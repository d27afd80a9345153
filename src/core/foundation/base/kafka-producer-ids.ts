// The producer ids of Kafka clients. They have a range of their own, which selects Kafka's sequence rules in a partition.
//
// The ids ascend, and keep pace with the clock. A cluster whose metadata was wiped or restored therefore does not issue
// an id again, and a partition can tell from an id how long its producer can have existed.

const FIRST_ID = 2 ** 38
/** Unprefixed native ids count from 1 and stay far below the range. Prefixed ones start here. */
const END_ID = 2 ** 40
const MS_PER_ID = 10

/** Kafka's sequence numbers wrap at this value. */
export const KAFKA_SEQUENCES = 2 ** 31

export function isKafkaProducerId(producerId: number): boolean {
  return producerId >= FIRST_ID && producerId < END_ID
}

/** Transactional producers have the odd ids, so that a partition's leader can recognize them without a lookup. */
export function isKafkaSessionId(producerId: number): boolean {
  return isKafkaProducerId(producerId) && producerId % 2 === 1
}

/** Returns the lowest id that is allocated at this time. A clock that is far ahead cannot use up the range. */
export function lowestKafkaProducerIdAt(ms: number): number {
  return FIRST_ID + Math.min(Math.max(0, Math.floor(ms / MS_PER_ID)), END_ID / 2)
}
