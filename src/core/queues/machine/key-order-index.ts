// Enforces key order in a queue. For each key, it tracks the records that were read but are neither acknowledged nor
// dead, and how many of them are leased. Records are ordered by offset within a partition. After partitions are added,
// a key can have records in two partitions. Even then, only one lease holds records of the key at a time.

import { isBugInjected } from '../../base/index.ts'
import type { UnacknowledgedOffsetRange } from './records.ts'

interface KeyBacklog {
  leasedCount: number
  /** The key's offsets in each partition, in ascending order. */
  readonly offsets: Map<number, number[]>
}

export class KeyOrderIndex {
  readonly #lines = new Map<number, KeyBacklog>()

  /** Replaces the ranges of one block. */
  replace(
    partition: number,
    before: readonly UnacknowledgedOffsetRange[],
    after: readonly UnacknowledgedOffsetRange[],
  ): void {
    if (NARU_INJECT_BUGS && isBugInjected('index-before-removal')) {
      this.#add(partition, after)
      return this.#remove(partition, before)
    }
    this.#remove(partition, before)
    this.#add(partition, after)
  }

  /** Inserts each range in one piece, so a range must not overlap the tracked offsets. */
  #add(partition: number, runs: readonly UnacknowledgedOffsetRange[]): void {
    for (const { keyHash, state, offset, count } of runs) {
      if (keyHash === undefined || state === 'dead') continue
      let line = this.#lines.get(keyHash)
      if (line === undefined) this.#lines.set(keyHash, (line = { leasedCount: 0, offsets: new Map() }))
      if (state === 'leased') line.leasedCount += count
      let offsets = line.offsets.get(partition)
      if (offsets === undefined) line.offsets.set(partition, (offsets = []))
      // Search from the end, because new offsets are nearly always the highest.
      let at = offsets.length
      while (at > 0 && offsets[at - 1] > offset) at--
      offsets.splice(at, 0, ...Array.from({ length: count }, (_, i) => offset + i))
    }
  }

  #remove(partition: number, runs: readonly UnacknowledgedOffsetRange[]): void {
    for (const { keyHash, state, offset, count } of runs) {
      if (keyHash === undefined || state === 'dead') continue
      const line = this.#lines.get(keyHash)!
      const offsets = line.offsets.get(partition)!
      if (state === 'leased') line.leasedCount -= count
      for (let i = 0; i < count; i++) offsets.splice(offsets.indexOf(offset + i), 1)
      if (offsets.length === 0) line.offsets.delete(partition)
      if (line.offsets.size === 0) this.#lines.delete(keyHash)
    }
  }

  /**
   * Returns true if a tracked record may be delivered. It must be the earliest tracked record with its key in the
   * partition, apart from `rank` records that go into the same lease, and no record with that key may be leased.
   */
  isNext(keyHash: number, partition: number, offset: number, rank: number): boolean {
    const line = this.#lines.get(keyHash)
    return line === undefined || (line.leasedCount === 0 && line.offsets.get(partition)?.[rank] === offset)
  }

  /** Returns the number of tracked records of a key in a partition. */
  countIn(keyHash: number, partition: number): number {
    return this.#lines.get(keyHash)?.offsets.get(partition)?.length ?? 0
  }

  /** Whether a newly read record with this key must wait for other records of the key. */
  isBusy(keyHash: number, partition: number): boolean {
    const line = this.#lines.get(keyHash)
    return line !== undefined && (line.leasedCount > 0 || line.offsets.has(partition))
  }
}
