// Lists the recent failed attempts of a queue, or the delivery log of a push queue. A row opens its job.

import { useRef, useState } from 'preact/hooks'
import type { Attempt, AttemptPage, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../../api/polling.ts'
import { withQueryParams } from '../../api/urls.ts'
import { escapeBidiControls, formatDuration } from '../../parts/format.ts'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { DataTable, type TableColumn } from '../../parts/table.tsx'
import { RelativeTime } from '../../parts/time.tsx'
import { currentRoute, linkWithQuery, replaceRouteQuery } from '../../router.ts'
import { queuePath } from '../queue-paths.ts'
import { isPushFailing } from '../queue-state.tsx'
import { AttemptOutcome, attemptReason, nameAttempt } from './attempt-timeline.tsx'
import { AttemptDialog, SendNowButton } from './send-now.tsx'

const PAGE_ATTEMPTS = 100
const PREVIEW_CHARS = 300
const FILTERS = { all: 'All', failed: 'Failed', delivered: 'Delivered' } as const

export function AttemptsTab({ queue }: { queue: Queue }) {
  const { query } = currentRoute.value
  const isPush = queue.push !== undefined
  // On a busy queue, the successes would hide the failures.
  const [initial] = useState(isPushFailing(queue) ? 'failed' : 'all')
  const filter = Object.keys(FILTERS).find((one) => one === query.get('outcome')) ?? initial
  const after = query.get('after') ?? undefined
  const { answer, problem, reload } = usePolledResource<AttemptPage>(
    withQueryParams(`${queuePath(queue)}/attempts`, {
      outcome: filter === 'all' ? undefined : filter,
      after,
      limit: PAGE_ATTEMPTS,
    }),
  )
  const attempts = answer?.attempts ?? []
  // The open test event stays open when newer attempts push it out of the list.
  const event = useRef<Attempt | undefined>(undefined)
  if (event.current?.at !== query.get('event')) {
    event.current = attempts.find(({ at, offset }) => offset === null && at === query.get('event'))
  }
  const pageLinks = (after !== undefined || typeof answer?.after === 'string') && (
    <p class="foot actions">
      {after !== undefined && <a href={linkWithQuery({ after: null })}>Newest</a>}
      {typeof answer?.after === 'string' && <a href={linkWithQuery({ after: answer.after })}>Older</a>}
    </p>
  )
  return (
    <>
      {isPush && (
        <div class="tools spread">
          <div class="segments" role="group" aria-label="Outcome">
            {Object.entries(FILTERS).map(([outcome, title]) => (
              <a key={outcome} href={linkWithQuery({ outcome, after: null })} aria-current={outcome === filter}>
                {title}
              </a>
            ))}
          </div>
          <SendNowButton queue={queue} onSent={reload} />
        </div>
      )}
      <ErrorNotice error={problem} onRetry={reload} />
      {answer === null ? (
        problem === null && <LoadingIndicator />
      ) : attempts.length === 0 ? (
        <>
          <p class="muted">{isPush ? 'No recent deliveries are listed.' : 'No attempt has failed recently.'}</p>
          {pageLinks}
        </>
      ) : (
        <DataTable
          label={isPush ? 'Deliveries' : 'Failed attempts'}
          columns={isPush ? DELIVERY_COLUMNS : ATTEMPT_COLUMNS}
          rows={attempts}
          keyOf={(one) => `${one.at} ${positionOf(one)} ${one.attempt}`}
          linkOf={(one) => linkWithQuery(one.offset === null ? { event: one.at } : { at: positionOf(one) })}
          isCurrent={(one) => positionOf(one) === query.get('at')}
          fills
          foot={pageLinks}
        />
      )}
      {event.current !== undefined && (
        <AttemptDialog attempt={event.current} onClose={() => replaceRouteQuery({ event: null })} />
      )}
    </>
  )
}

function positionOf({ partition, offset }: Attempt): string {
  return `${partition}.${offset}`
}

const SHARED_COLUMNS: readonly TableColumn<Attempt>[] = [
  {
    title: 'Partition · Offset',
    kind: 'place',
    cell: (one) => (one.offset === null ? nameAttempt(one) : `${one.partition} · ${one.offset}`),
  },
  { title: 'Ended', kind: 'when', cell: ({ at }) => <RelativeTime at={at} /> },
  { title: 'Outcome', kind: 'outcome', cell: (one) => <AttemptOutcome attempt={one} /> },
  {
    title: 'Attempt',
    kind: 'number tries',
    cell: ({ attempt, push }) => (push?.trigger === 'resend' ? 'resent' : attempt),
  },
  {
    title: 'Duration',
    kind: 'number tries',
    cell: ({ durationMs }) => durationMs !== null && formatDuration(durationMs),
  },
]

const ATTEMPT_COLUMNS: readonly TableColumn<Attempt>[] = [
  ...SHARED_COLUMNS,
  { title: 'Receiver', kind: 'receiver', cell: ({ receiver }) => receiver !== null && escapeBidiControls(receiver) },
  { title: 'Failure reason', kind: 'value', cell: attemptReason },
]

const DELIVERY_COLUMNS: readonly TableColumn<Attempt>[] = [
  ...SHARED_COLUMNS,
  {
    title: 'Response',
    kind: 'code value',
    cell: (one) => escapeBidiControls((one.push?.response ?? '').slice(0, PREVIEW_CHARS)) || attemptReason(one),
  },
]
