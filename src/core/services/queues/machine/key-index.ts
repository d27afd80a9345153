// Indexes by key the records that a queue has read and that are neither acknowledged nor dead. Key order, fairness and
// the limits per key all rely on it. It is derived from the stored records, which a load may apply before the queue's
// settings.
//
// Records are ordered by offset within a partition. After partitions are added, a key can have records in two
// partitions. Even then, key order lets only one lease hold records of the key at a time.

import { isBugInjected } from '../../../foundation/base/index.ts'
import { isRepeatedRetry, LEASE_ENDED_REASON } from './failure-reasons.ts'
import type { QueuePartition } from './queue-partition.ts'
import type { UnacknowledgedOffsetRange } from './records.ts'
import { insertRange, removeRange } from './sorted-numbers.ts'

/** The hash under which the records without a key take turns in a fair queue. No key has this hash. */
export const NO_KEY_HASH = 2 ** 32

/** The records of one key in one partition. */
export interface KeyLane {
  readonly partition: QueuePartition
  /** All offsets, in ascending order. */
  readonly offsets: number[]
  /** The ready offsets that are not in `repeats`, in ascending order. */
  readonly ready: number[]
  /** The ready offsets that have failed repeatedly, in the order in which they became ready. */
  repeats: Set<number> | null
  /** Whether the latest lease was for one of `repeats`. */
  hasJustRepeated: boolean
  /** The first offset if it is listed in `KeyIndex.headsIn`, or otherwise null. */
  head: number | null
}

export interface KeyBacklog {
  readonly keyHash: number
  ready: number
  leased: number
  waiting: number
  lanes: readonly KeyLane[]
  /** The entry of `KeyIndex.turns` that contains the key, or null if the key has no ready record. */
  level: number | null
  /** The partition at which the key's next turn starts, so that its partitions take turns as well. */
  firstPartition: number
  /** The value of `ready` before the change that is being applied, or -1 between changes. */
  readyBefore: number
}

export class KeyIndex {
  readonly all = new Map<number, KeyBacklog>()
  /** The keys with ready records, by their number of leased records. Each set is in the order of the keys' turns. */
  readonly turns = new Map<number, Set<KeyBacklog>>()
  /** The keys that have an offset in `headsIn`, in the order of their turns. */
  readonly unblocked = new Set<KeyBacklog>()
  readonly #heads = new Map<number, number[]>()
  #isOrdered = false

  /** Chooses whether to maintain `unblocked` and `headsIn`, which key order needs, or else `turns`. */
  setOrdered(isOrdered: boolean): void {
    if (isOrdered === this.#isOrdered) return
    this.#isOrdered = isOrdered
    for (const index of [this.turns, this.unblocked, this.#heads]) index.clear()
    for (const key of this.all.values()) {
      key.level = null
      for (const lane of key.lanes) lane.head = null
      if (isOrdered) this.#updateHeads(key, false)
      else this.#updateTurn(key, false)
    }
  }

  /** Applies the change of one block, which `partition` must already contain. */
  replace(
    partition: QueuePartition,
    removed: readonly UnacknowledgedOffsetRange[],
    added: readonly UnacknowledgedOffsetRange[],
  ): void {
    const changed: KeyBacklog[] = []
    for (const run of removed) this.#count(partition, run, -1, changed)
    for (const run of added) this.#count(partition, run, 1, changed)
    for (const key of changed) {
      const wasServed = key.ready < key.readyBefore
      key.readyBefore = -1
      if (wasServed) key.firstPartition = partition.partition + 1
      if (this.#isOrdered) this.#updateHeads(key, wasServed)
      else this.#updateTurn(key, wasServed)
      if (key.ready + key.leased + key.waiting === 0) this.all.delete(key.keyHash)
      else if (key.lanes.length > 1) key.lanes = key.lanes.filter(({ offsets }) => offsets.length > 0)
    }
  }

  #count(partition: QueuePartition, run: UnacknowledgedOffsetRange, sign: 1 | -1, changed: KeyBacklog[]): void {
    const { keyHash, state, count } = run
    if (keyHash === undefined || state === 'dead') return
    let key = this.all.get(keyHash)
    if (key === undefined) {
      key = { keyHash, ready: 0, leased: 0, waiting: 0, lanes: [], level: null, firstPartition: 0, readyBefore: -1 }
      this.all.set(keyHash, key)
    }
    if (key.readyBefore < 0) {
      key.readyBefore = key.ready
      changed.push(key)
    }
    if (state === 'ready') key.ready += sign * count
    else if (state === 'leased') key.leased += sign * count
    else key.waiting += sign * count
    updateLane(openLane(key, partition), run, sign > 0)
  }

  #updateHeads(key: KeyBacklog, wasServed: boolean): void {
    let hasHead = false
    for (const lane of key.lanes) {
      const first = lane.offsets.at(0)
      const isReady = first !== undefined && key.ready > 0 && lane.partition.at(first)?.state === 'ready'
      const head = isReady && (key.leased === 0 || wasReturned(key, lane)) ? first : null
      hasHead ||= head !== null
      if (head === lane.head) continue
      const { partition } = lane.partition
      let heads = this.#heads.get(partition)
      if (heads === undefined) this.#heads.set(partition, (heads = []))
      if (lane.head !== null) removeRange(heads, lane.head)
      if (head !== null) insertRange(heads, head)
      lane.head = head
    }
    if (!hasHead || wasServed) this.unblocked.delete(key)
    if (hasHead) this.unblocked.add(key)
  }

  #updateTurn(key: KeyBacklog, wasServed: boolean): void {
    const level = key.ready > 0 ? key.leased : null
    if (level === key.level && !wasServed) return
    if (key.level !== null) {
      const keys = this.turns.get(key.level)!
      keys.delete(key)
      if (keys.size === 0) this.turns.delete(key.level)
    }
    key.level = level
    if (level !== null) this.turns.set(level, (this.turns.get(level) ?? new Set<KeyBacklog>()).add(key))
  }

  /** Returns the ascending offsets of the ready records that come first in their key and may pass `isNext`. */
  headsIn(partition: number): readonly number[] {
    return this.#heads.get(partition) ?? []
  }

  laneOf(keyHash: number, partition: number): KeyLane | undefined {
    return this.all.get(keyHash)?.lanes.find((lane) => lane.partition.partition === partition)
  }

  /**
   * Returns true if key order lets a tracked record be delivered. It must be the earliest tracked record with its key in
   * the partition, apart from `rank` records that go into the same lease, and no record with that key may be leased.
   * With `takesReturned`, later records may be leased if the receiver has ended the lease of the earliest one.
   */
  isNext(keyHash: number, partition: number, offset: number, rank: number, takesReturned: boolean): boolean {
    const lane = this.laneOf(keyHash, partition)
    if (lane?.offsets[rank] !== offset) return false
    return this.all.get(keyHash)!.leased === 0 || (takesReturned && lane.head !== null)
  }

  /** Whether key order makes a newly read record with this key wait for other records of the key. */
  isBusy(keyHash: number, partition: number): boolean {
    const key = this.all.get(keyHash)
    return key !== undefined && (key.leased > 0 || this.laneOf(keyHash, partition) !== undefined)
  }
}

function wasReturned({ lanes }: KeyBacklog, { partition, offsets }: KeyLane): boolean {
  return lanes.length === 1 && partition.at(offsets[0])?.reason === LEASE_ENDED_REASON
}

function openLane(key: KeyBacklog, partition: QueuePartition): KeyLane {
  for (const lane of key.lanes) if (lane.partition === partition) return lane
  const lane = { partition, offsets: [], ready: [], repeats: null, hasJustRepeated: false, head: null }
  key.lanes = [...key.lanes, lane]
  return lane
}

function updateLane(
  lane: KeyLane,
  { state, offset, count, attempts }: UnacknowledgedOffsetRange,
  isAdded: boolean,
): void {
  const update = isAdded ? insertRange : removeRange
  if (!(NARU_INJECT_BUGS && isBugInjected('index-before-removal'))) update(lane.offsets, offset, count)
  else if (isAdded) lane.offsets.unshift(...Array.from({ length: count }, (_, i) => offset + i))
  else for (let i = 0; i < count; i++) lane.offsets.splice(lane.offsets.indexOf(offset + i), 1)
  if (state === 'leased' && isAdded) lane.hasJustRepeated = isRepeatedRetry(attempts - 1)
  if (state !== 'ready') return
  if (!isRepeatedRetry(attempts)) return update(lane.ready, offset, count)
  lane.repeats ??= new Set()
  for (let i = 0; i < count; i++) {
    if (isAdded) lane.repeats.add(offset + i)
    else lane.repeats.delete(offset + i)
  }
}
