// The queues on the Overview screen, ranked by their oldest waiting job, and then by their state.

import type { Queue, QueuePage } from '../../../../../openapi/client/types.gen.ts'
import { SORTED_LIST_POLL_INTERVAL_MS, usePolledResource } from '../api/polling.ts'
import { formatCount } from '../parts/format.ts'
import { ErrorNotice } from '../parts/notice.tsx'
import { DataTable } from '../parts/table.tsx'
import { QUEUE_COLUMNS } from '../queues/queue-list.tsx'
import { linkToQueue } from '../queues/queue-paths.ts'
import { isBehind, queueStatus } from '../queues/queue-state.tsx'
import { buildRouteLink } from '../router.ts'

/** Number of queues, in the order of their names, from which the rows are chosen. */
const EXAMINED_QUEUES_MAX = 1_000
const URGENCY_BY_TONE = { bad: 4, warn: 2, good: 0, muted: 0 } as const

export function QueueSummary({ rowsMax }: { rowsMax: number }) {
  const path = `v1/queues?limit=${EXAMINED_QUEUES_MAX}`
  const { answer, problem, reload } = usePolledResource<QueuePage>(path, SORTED_LIST_POLL_INTERVAL_MS)
  if (answer === null || answer.queues.length === 0) return <ErrorNotice error={problem} onRetry={reload} />
  const { queues, after } = answer
  const urgency = (queue: Queue): number =>
    URGENCY_BY_TONE[queueStatus(queue).tone] + Math.sign(queue.dead) + Math.sign(queue.jobs.waiting ?? 0) / 2
  return (
    <section>
      <h2>
        <a href={buildRouteLink(['queues'])}>Queues</a>
      </h2>
      <DataTable
        label="Queues"
        columns={QUEUE_COLUMNS}
        rows={queues.toSorted((a, b) => waitingSince(a) - waitingSince(b) || urgency(b) - urgency(a)).slice(0, rowsMax)}
        keyOf={({ topic, queue }) => `${topic}/${queue}`}
        linkOf={(queue) => linkToQueue(queue)}
        foot={
          queues.length > rowsMax && (
            <p class="foot">
              <a href={buildRouteLink(['queues'])}>View all {after === null && formatCount(queues.length)} queues</a>
            </p>
          )
        }
      />
    </section>
  )
}

/** A queue that keeps up ranks like one without waiting jobs, so that it does not displace a queue with dead jobs. */
function waitingSince(queue: Queue): number {
  if (queue.jobs.waiting === 0 || !isBehind(queue)) return Number.MAX_SAFE_INTEGER
  return queue.oldestAt === null ? 0 : Date.parse(queue.oldestAt)
}
