// Formats the state and the backlog of a queue for the queue lists and the queue screen.

import type { Queue } from '../../../../../openapi/client/types.gen.ts'
import { formatCount } from '../parts/format.ts'

export function QueueStateLabel({ queue: { paused, push } }: { queue: Queue }) {
  if (paused) return <span class="warn">paused</span>
  if (push?.status.state === 'down') return <span class="bad">endpoint down</span>
  return <span class="good">{push === undefined ? 'active' : 'pushing'}</span>
}

/** Formats the backlog. The prefix `~` marks an upper bound. */
export function formatBacklog({ backlog, isEstimate }: Queue): string {
  return backlog === null ? 'unknown' : `${isEstimate ? '~' : ''}${formatCount(backlog)}`
}
