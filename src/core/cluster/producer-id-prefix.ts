// How a producer id is composed: a prefix of 29 bits × 2^24, plus a counter. producer-ids.ts says what the prefix is for.
//
// Data folders of before count from 1 and have no prefix. Their ids lie below the smallest id with a prefix, and stay valid.

const IDS_PER_PREFIX = 2 ** 24
export const PREFIXES = 2 ** 29
/** The smallest prefix that is drawn. */
export const PREFIX_MIN = 2 ** 16
const UNPREFIXED_END = PREFIX_MIN * IDS_PER_PREFIX

/** All ids without a prefix share the prefix 0. */
export function prefixOfProducerId(producerId: number): number {
  return producerId < UNPREFIXED_END ? 0 : Math.floor(producerId / IDS_PER_PREFIX)
}

export function firstIdOf(prefix: number): number {
  return prefix * IDS_PER_PREFIX
}

export function endOfPrefix(prefix: number): number {
  return (prefix + 1) * IDS_PER_PREFIX
}
