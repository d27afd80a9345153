// Schedules jobs without regard to their keys. New jobs are leased as they are read, so the ready ones are returning.

import type { QueueState } from '../machine/state/queue.ts'
import type { Rotation } from './rotation.ts'
import { isSelectable, type Scheduler } from './scheduler.ts'

export function createOffsetScheduler(queue: QueueState, rotation: Rotation, jobs: 'ready' | 'unkeyed'): Scheduler {
  return {
    *select(options) {
      const { isSkipped } = options
      const partitions = [...queue.partitions.values()].filter(
        (at) => at.has(jobs) && isSelectable(at.partition, options),
      )
      for (const [at, kind, from, until] of rotation.stretchesOf(partitions, ({ partition }) => partition))
        for (const run of kind === 'returning' ? at.runsIn(jobs, from, until) : [])
          for (let offset = Math.max(from, run.offset); offset < Math.min(until, run.offset + run.count); offset++)
            if (isSkipped?.(at.partition, offset) !== true) yield { partition: at.partition, offset }
    },
  }
}
