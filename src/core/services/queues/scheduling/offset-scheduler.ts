// Schedules jobs without regard to their keys. New jobs are leased as they are read, so the ready ones are returning.

import type { QueueState } from '../machine/queue.ts'
import type { RecordLocation } from '../requests.ts'
import type { Rotation } from './rotation.ts'
import type { Scheduler, SelectionOptions } from './scheduler.ts'

export class OffsetScheduler implements Scheduler {
  readonly #queue: QueueState
  readonly #rotation: Rotation

  constructor(queue: QueueState, rotation: Rotation) {
    this.#queue = queue
    this.#rotation = rotation
  }

  *select({ isSkipped }: SelectionOptions, kind: 'ready' | 'unkeyed' = 'ready'): Generator<RecordLocation, undefined> {
    const partitions = [...this.#queue.partitions.values()].filter((at) => at.has(kind))
    for (const at of this.#rotation.inTurn('returning', partitions, ({ partition }) => partition)) {
      const { partition } = at
      for (const [from, until] of this.#rotation.rangesOf('returning', partition))
        for (const run of at.runsIn(kind, from, until))
          for (let offset = Math.max(from, run.offset); offset < Math.min(until, run.offset + run.count); offset++)
            if (isSkipped?.(partition, offset) !== true) yield { partition, offset }
    }
  }
}
