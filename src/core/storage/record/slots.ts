// Maps a record key to a partition. The mapping is identical in every client and broker and must never change. Test
// vectors are in test/core/storage/record/slots.json.
//
//   slot      = murmur3_x86_32(key, seed 0) mod 16384
//   partition = the active one whose fmix32(slot × 65536 + partition + 0x9e3779b9, mod 2^32) is highest, unsigned
//
// This is rendezvous hashing. `fmix32`, the murmur3 finalizer, is a bijection, so two partitions never tie. Weights are
// independent, so a new partition takes only the slots that it wins, and retiring a partition moves only its own slots.
// A topic can choose the partitioner of its Kafka producers instead, which uses no slots.

import { assert, limits, type Partitioner } from '../../foundation/base/index.ts'
import { KAFKA_KEY_HASHES, type KeyHash } from './kafka-key-hashes.ts'

const SLOT_MASK = limits.SLOTS - 1
const UNKNOWN = 0xffff

export function hashSlotOfKey(bytes: Uint8Array, start: number, end: number): number {
  return hashOfKey(bytes, start, end) & SLOT_MASK
}

/**
 * Returns the unsigned MurmurHash3_x86_32 of a key with seed 0. These hashes are stored, so the algorithm must not
 * change.
 */
export function hashOfKey(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0
  let at = start
  for (const wordsEnd = start + ((end - start) & ~3); at < wordsEnd; at += 4) {
    hash ^= scramble(bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24))
    hash = (Math.imul((hash << 13) | (hash >>> 19), 5) + 0xe654_6b64) | 0
  }
  if (at < end) {
    let word = bytes[at]
    if (at + 1 < end) word |= bytes[at + 1] << 8
    if (at + 2 < end) word |= bytes[at + 2] << 16
    hash ^= scramble(word)
  }
  return fmix32(hash ^ (end - start))
}

function scramble(word: number): number {
  const mixed = Math.imul(word, 0xcc9e_2d51)
  return Math.imul((mixed << 15) | (mixed >>> 17), 0x1b87_3593)
}

function fmix32(hash: number): number {
  let mixed = hash ^ (hash >>> 16)
  mixed = Math.imul(mixed, 0x85eb_ca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2_ae35)
  return (mixed ^ (mixed >>> 16)) >>> 0
}

/**
 * An immutable mapping from slots to partitions. Slots are computed on first use, because computing all of them for a
 * thousand partitions would block the event loop for 50 ms.
 */
export class HashSlotToPartitionTable {
  readonly partitioner: Partitioner
  readonly #kafkaHash: KeyHash | null
  readonly #partitions: readonly number[]
  readonly #partitionBySlot = new Uint16Array(limits.SLOTS).fill(UNKNOWN)

  constructor(activePartitions: readonly number[], partitioner: Partitioner = 'naru') {
    assert(activePartitions.length > 0, 'a topic has an active partition')
    assert(
      activePartitions.every((partition) => partition >= 0 && partition < UNKNOWN),
      'partitions fit 16 bits',
    )
    this.#partitions = [...activePartitions]
    this.partitioner = partitioner
    this.#kafkaHash = partitioner === 'naru' ? null : KAFKA_KEY_HASHES[partitioner]
  }

  partitionOfKey(bytes: Uint8Array, start: number, end: number): number {
    if (this.#kafkaHash === null) return this.partitionOf(hashSlotOfKey(bytes, start, end))
    return this.#partitions[this.#kafkaHash(bytes, start, end) % this.#partitions.length]
  }

  partitionOf(slot: number): number {
    const known = this.#partitionBySlot[slot]
    return known === UNKNOWN ? this.#choose(slot) : known
  }

  #choose(slot: number): number {
    let chosen = -1
    let highest = -1
    for (const partition of this.#partitions) {
      const weight = fmix32(((slot << 16) + partition + 0x9e37_79b9) | 0)
      if (weight > highest) {
        highest = weight
        chosen = partition
      }
    }
    this.#partitionBySlot[slot] = chosen
    return chosen
  }
}
