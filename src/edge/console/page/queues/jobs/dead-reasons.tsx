// Groups the dead jobs of a queue by their failure reason. Choosing a reason filters the list of jobs.

import { useEffect, useState } from 'preact/hooks'
import type { DeadReasons, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../../api/polling.ts'
import { escapeBidiControls, formatCount } from '../../parts/format.ts'
import { currentRoute, linkWithQuery } from '../../router.ts'
import { queuePath } from '../queue-paths.ts'

const SHOWN_REASONS = 4
const POLL_INTERVAL_MS = 30_000

/** Returns the chosen reason, or null for all. The URL quotes it, because the empty reason can also be chosen. */
export function chosenReason(): string | null {
  return currentRoute.value.query.get('reason')?.slice(1, -1) ?? null
}

/** Returns the most frequent reasons. They are reloaded when the number of dead jobs changes. */
export function useDeadReasons(queue: Queue): DeadReasons['reasons'] {
  const path = `${queuePath(queue)}/dead/reasons?limit=100`
  const { answer, reload } = usePolledResource<DeadReasons>(path, POLL_INTERVAL_MS)
  useEffect(() => {
    reload()
  }, [queue.dead])
  return answer?.reasons ?? []
}

export function DeadReasonFilter({ queue }: { queue: Queue }) {
  const reasons = useDeadReasons(queue)
  const [showsAll, setShowsAll] = useState(false)
  const chosen = chosenReason()
  if (reasons.length === 0 && chosen === null) return null
  const shown = reasons.filter(({ reason }, i) => showsAll || i < SHOWN_REASONS || reason === chosen)
  return (
    <div class="reason-filter" role="group" aria-label="Failure reasons">
      <a href={linkWithQuery({ reason: null })} aria-current={chosen === null}>
        <span>All reasons</span> <strong>{formatCount(queue.dead)}</strong>
      </a>
      {shown.map(({ reason, count }) => (
        <a
          key={reason}
          href={linkWithQuery({ reason: `"${reason}"` })}
          aria-current={reason === chosen}
          title={escapeBidiControls(reason)}
        >
          <span>{reason === '' ? <em>no reason given</em> : escapeBidiControls(reason)}</span>{' '}
          <strong>{formatCount(count)}</strong>
        </a>
      ))}
      {shown.length < reasons.length && (
        <button type="button" class="link" onClick={() => setShowsAll(true)}>
          More reasons
        </button>
      )}
    </div>
  )
}
