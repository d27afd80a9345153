// The layout of a producer id: a 29-bit prefix × 2^24, plus a counter. See producer-ids.ts for the purpose of the
// prefix.
//
// Older data folders count from 1 without a prefix. Their ids are below the smallest prefixed id and remain valid.

import { isKafkaProducerId } from '../../foundation/base/index.ts'

const IDS_PER_PREFIX = 2 ** 24
export const PRODUCER_ID_PREFIX_COUNT = 2 ** 29
/** The smallest prefix that can be allocated. */
export const PRODUCER_ID_PREFIX_MIN = 2 ** 16
const UNPREFIXED_END = PRODUCER_ID_PREFIX_MIN * IDS_PER_PREFIX
/** Stands for the range of Kafka producer ids, which lies below all real prefixes. */
export const KAFKA_PRODUCER_ID_PREFIX = 1

/** Returns the prefix of a producer id, or 0 if it has none. */
export function prefixOfProducerId(producerId: number): number {
  if (isKafkaProducerId(producerId)) return KAFKA_PRODUCER_ID_PREFIX
  return producerId < UNPREFIXED_END ? 0 : Math.floor(producerId / IDS_PER_PREFIX)
}

export function firstProducerIdOfPrefix(prefix: number): number {
  return prefix * IDS_PER_PREFIX
}

export function producerIdEndOfPrefix(prefix: number): number {
  return (prefix + 1) * IDS_PER_PREFIX
}
