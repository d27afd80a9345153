// The rotation between returning and new jobs, which is the only guard against starvation in a line of jobs. A line is
// a whole queue or, in a fair queue, the jobs of one key.
//
// The two kinds take turns. New jobs are served lowest offset first. Returning jobs are served in passes that visit each
// offset once, and partitions take turns, so a job that keeps returning delays neither new jobs nor other returning ones.

import { isBugInjected } from '../../../foundation/base/index.ts'
import type { QueuePartition } from '../machine/queue-partition.ts'

type OffsetRange = readonly [from: number, until: number]

export type JobKind = 'returning' | 'fresh'

const RETURNING_FIRST = ['returning', 'fresh'] as const
const FRESH_FIRST = ['fresh', 'returning'] as const
const ALL_OFFSETS: readonly OffsetRange[] = [[0, Infinity]]

export class Rotation {
  /** Whether new jobs go first in the next delivery. */
  isFreshTurn = false
  /** The offsets that the current pass has yet to visit, by partition. Jobs that were read after it began come last. */
  readonly #passes = new Map<number, { from: number; readonly until: number }>()
  /** The partition that is served first, for each kind of job. */
  readonly #firstPartitions = { fresh: 0, returning: 0 }

  /** The two kinds of job in the order of their turns. */
  get kinds(): readonly JobKind[] {
    return this.isFreshTurn ? FRESH_FIRST : RETURNING_FIRST
  }

  /** Sorts items by the turn of their partition. */
  inTurn<Item>(kind: JobKind, items: readonly Item[], partitionOf: (item: Item) => number): readonly Item[] {
    const rank = (item: Item): number => (partitionOf(item) - this.#firstPartitions[kind]) >>> 0
    return items.length > 1 ? items.toSorted((a, b) => rank(a) - rank(b)) : items
  }

  /** Returns the offsets of a partition in the order in which they are served. */
  rangesOf(kind: JobKind, partition: number): readonly OffsetRange[] {
    const pass = kind === 'returning' ? this.#passes.get(partition) : undefined
    if (pass === undefined) return ALL_OFFSETS
    return [
      [pass.from, pass.until],
      [0, pass.from],
      [pass.until, Infinity],
    ]
  }

  noteDelivered(kind: JobKind, { partition, nextOffset }: QueuePartition, offset: number): void {
    if (NARU_INJECT_BUGS && isBugInjected('return-without-turns')) return
    this.#firstPartitions[kind] = partition + 1
    this.isFreshTurn = kind === 'returning'
    if (kind === 'fresh') return
    const pass = this.#passes.get(partition)
    if (pass !== undefined && offset >= pass.from && offset < pass.until) pass.from = offset + 1
    else this.#passes.set(partition, { from: offset + 1, until: Math.max(offset + 1, nextOffset ?? 0) })
  }
}
