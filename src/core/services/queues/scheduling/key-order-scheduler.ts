// Schedules a queue with key order, in which only the first jobs of each key may be delivered.

import type { KeyBacklog, KeyLane } from '../machine/key-index.ts'
import type { QueuePartition } from '../machine/queue-partition.ts'
import type { QueueState } from '../machine/queue.ts'
import { earlierSetTest } from '../machine/set-order.ts'
import { numbersBetween } from '../machine/sorted-numbers.ts'
import type { RecordLocation } from '../requests.ts'
import type { JobKind, Rotation } from './rotation.ts'
import type { Scheduler, SelectionOptions } from './scheduler.ts'

export class KeyOrderScheduler implements Scheduler {
  readonly #queue: QueueState
  readonly #rotation: Rotation

  constructor(queue: QueueState, rotation: Rotation) {
    this.#queue = queue
    this.#rotation = rotation
  }

  *select(options: SelectionOptions): Generator<RecordLocation, undefined> {
    const partitions = [...this.#queue.partitions.values()].filter((at) => at.has('ready'))
    for (const kind of this.#rotation.kinds)
      for (const at of this.#rotation.inTurn(kind, partitions, ({ partition }) => partition))
        for (const [from, until] of this.#rotation.rangesOf(kind, at.partition))
          for (const offset of this.#offsetsIn(at, kind, from, until, options))
            yield { partition: at.partition, offset }
  }

  /** Returns the jobs without a key in a range, and the next jobs of the keys whose first job is in it. */
  #offsetsIn(at: QueuePartition, kind: JobKind, from: number, until: number, options: SelectionOptions): number[] {
    const { keys } = this.#queue
    const { partition } = at
    const { limit, perKeyMax, fillsByKey, isSkipped } = options
    const isInEarlierSet = earlierSetTest(this.#queue, partition)
    const groups: number[][] = []
    for (const head of numbersBetween(keys.headsIn(partition)[kind], from, until)) {
      const keyHash = at.at(head)!.keyHash!
      if (isInEarlierSet(keyHash)) continue
      const group = nextInOrder(keys.all.get(keyHash)!, keys.laneOf(keyHash, partition)!, perKeyMax, options)
      if (group.length > 0 && groups.push(group) === limit) break
    }
    const isWanted = (offset: number): boolean => isSkipped?.(partition, offset) !== true
    if (kind === 'returning')
      for (const offset of at.offsetsIn('unkeyed', limit, { from, until, isWanted })) groups.push([offset])
    return fillsByKey === true ? groups.sort((a, b) => a[0] - b[0]).flat() : groups.flat().sort((a, b) => a - b)
  }
}

/** Returns the offsets of a key that key order allows in one lease. */
export function nextInOrder(
  key: KeyBacklog,
  { partition, offsets }: KeyLane,
  countMax: number,
  { takesReturned, isSkipped }: SelectionOptions,
): number[] {
  if (key.leased > 0 && takesReturned !== true) return []
  const first = offsets.slice(0, countMax)
  const end = first.findIndex(
    (offset) => partition.at(offset)!.state !== 'ready' || isSkipped?.(partition.partition, offset) === true,
  )
  return end < 0 ? first : first.slice(0, end)
}
