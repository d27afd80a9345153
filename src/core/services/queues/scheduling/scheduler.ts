// The interface of the policies that choose which of a queue's ready jobs are delivered next, whatever the transport.
// The state machine validates the choice, so a scheduler can delay a job but cannot lose, repeat or misorder one.

import type { LeaseOptions } from '../machine/commands.ts'
import type { RecordLocation } from '../requests.ts'

export interface SelectionOptions extends LeaseOptions {
  readonly limit: number
  /** Maximum number of consecutive jobs of one key in a key-ordered queue. */
  readonly perKeyMax: number
  /** Maximum number of nearby jobs that a key of a fair queue delivers in one turn. */
  readonly turnLength: number
  /** Limits the selection to one priority level. */
  readonly partition?: number | undefined
  /** The partitions that cannot be read at present. */
  readonly unanswered?: readonly number[]
  readonly isSkipped?: ((partition: number, offset: number) => boolean) | undefined
}

export function isSelectable(partition: number, { partition: level, unanswered }: SelectionOptions): boolean {
  return (level ?? partition) === partition && unanswered?.includes(partition) !== true
}

export interface Scheduler {
  /** Yields ready jobs that may be delivered together, most deserving first. The caller takes up to `limit`. */
  select(options: SelectionOptions): IteratorObject<RecordLocation, void>
}
