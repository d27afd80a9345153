// Schedules a queue with key order, in which only the first jobs of each key may be delivered.

import { assert } from '../../../foundation/base/index.ts'
import type { KeyBacklog, KeyLane } from '../machine/state/key-index.ts'
import type { QueueState } from '../machine/state/queue.ts'
import { earlierSetTest } from '../machine/state/set-order.ts'
import { numbersBetween } from '../machine/stored/sorted-numbers.ts'
import type { Rotation } from './rotation.ts'
import { isSelectable, type Scheduler, type SelectionOptions } from './scheduler.ts'

/** Each stretch has its jobs without a key, and the next jobs of the keys whose first job is in it. */
export function createKeyOrderScheduler(queue: QueueState, rotation: Rotation): Scheduler {
  const { keys } = queue
  return {
    *select(options) {
      const { limit, perKeyMax, fillsByKey, isSkipped } = options
      const partitions = [...queue.partitions.values()].filter(
        (at) => at.has('ready') && isSelectable(at.partition, options),
      )
      for (const [at, kind, from, until] of rotation.stretchesOf(partitions, ({ partition }) => partition)) {
        const { partition } = at
        const isInEarlierSet = earlierSetTest(queue, partition)
        const groups: number[][] = []
        for (const head of numbersBetween(keys.headsIn(partition)[kind], from, until)) {
          const keyHash = at.at(head)?.keyHash
          assert(keyHash !== undefined, 'the first job of a key is tracked with that key')
          if (isInEarlierSet(keyHash)) continue
          const group = nextInOrder(keys.all.get(keyHash)!, keys.laneOf(keyHash, partition)!, perKeyMax, options)
          if (group.length > 0 && groups.push(group) === limit) break
        }
        const isWanted = (offset: number): boolean => isSkipped?.(partition, offset) !== true
        if (kind === 'returning')
          for (const offset of at.offsetsIn('unkeyed', limit, { from, until, isWanted })) groups.push([offset])
        const byKey = groups.sort((a, b) => a[0] - b[0]).flat()
        for (const offset of fillsByKey === true ? byKey : byKey.sort((a, b) => a - b)) yield { partition, offset }
      }
    },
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
