// The key hashes of Kafka clients. Each is non-negative, and a client takes it modulo the number of partitions.

import type { Partitioner } from '../../foundation/base/index.ts'

export type KeyHash = (bytes: Uint8Array, start: number, end: number) => number

export const KAFKA_KEY_HASHES: Readonly<Record<Exclude<Partitioner, 'naru'>, KeyHash>> = { murmur2, crc32, fnv1a }

const MURMUR2_SEED = 0x9747_b28c
const MURMUR2_FACTOR = 0x5bd1_e995

function murmur2(bytes: Uint8Array, start: number, end: number): number {
  let hash = MURMUR2_SEED ^ (end - start)
  let at = start
  for (; at + 4 <= end; at += 4) {
    const word = Math.imul(
      bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24),
      MURMUR2_FACTOR,
    )
    hash = Math.imul(hash, MURMUR2_FACTOR) ^ Math.imul(word ^ (word >>> 24), MURMUR2_FACTOR)
  }
  if (at < end) {
    for (let shift = 0; at < end; shift += 8) hash ^= bytes[at++] << shift
    hash = Math.imul(hash, MURMUR2_FACTOR)
  }
  hash = Math.imul(hash ^ (hash >>> 13), MURMUR2_FACTOR)
  return (hash ^ (hash >>> 15)) & 0x7fff_ffff
}

/** Keys are short, so this needs no table. */
function crc32(bytes: Uint8Array, start: number, end: number): number {
  let crc = -1
  for (let at = start; at < end; at++) {
    crc ^= bytes[at]
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (0xedb8_8320 & -(crc & 1))
  }
  return ~crc >>> 0
}

/** Sarama reads the hash as a signed number, and drops the sign. */
function fnv1a(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c_9dc5 | 0
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at], 0x0100_0193)
  return Math.abs(hash)
}
