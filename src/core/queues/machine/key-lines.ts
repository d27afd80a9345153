// For a queue that keeps the order of keys: the records of each key that were read and are neither done nor dead, and how many of them
// are in hand. Order is that of offsets, within a partition. A topic that grows may have a key in two partitions: even then one is in hand.

import type { HeldRun } from './records.ts'

interface Line {
  inHand: number
  /** By partition, ascending. */
  readonly offsets: Map<number, number[]>
}

export class KeyLines {
  readonly #lines = new Map<number, Line>()

  add(partition: number, runs: readonly HeldRun[]): void {
    for (const { keyHash, state, offset, count } of runs) {
      if (keyHash === undefined || state === 'dead') continue
      let line = this.#lines.get(keyHash)
      if (line === undefined) this.#lines.set(keyHash, (line = { inHand: 0, offsets: new Map() }))
      if (state === 'leased') line.inHand += count
      let offsets = line.offsets.get(partition)
      if (offsets === undefined) line.offsets.set(partition, (offsets = []))
      // Nearly always they come last.
      let at = offsets.length
      while (at > 0 && offsets[at - 1] > offset) at--
      offsets.splice(at, 0, ...Array.from({ length: count }, (_, i) => offset + i))
    }
  }

  remove(partition: number, runs: readonly HeldRun[]): void {
    for (const { keyHash, state, offset, count } of runs) {
      if (keyHash === undefined || state === 'dead') continue
      const line = this.#lines.get(keyHash)!
      const offsets = line.offsets.get(partition)!
      if (state === 'leased') line.inHand -= count
      for (let i = 0; i < count; i++) offsets.splice(offsets.indexOf(offset + i), 1)
      if (offsets.length === 0) line.offsets.delete(partition)
      if (line.offsets.size === 0) this.#lines.delete(keyHash)
    }
  }

  /** Whether a record that is in its line may be handed out. */
  isNext(keyHash: number, partition: number, offset: number): boolean {
    const line = this.#lines.get(keyHash)
    return line === undefined || (line.inHand === 0 && line.offsets.get(partition)?.[0] === offset)
  }

  /** Whether a record that comes behind all others of its partition has to wait. */
  isBusy(keyHash: number, partition: number): boolean {
    const line = this.#lines.get(keyHash)
    return line !== undefined && (line.inHand > 0 || line.offsets.has(partition))
  }
}
