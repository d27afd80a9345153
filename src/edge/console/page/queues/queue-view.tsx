// The view of one queue. It shows record counts by state, lists unacknowledged records without leasing them, and offers
// to retry or discard dead records.

import { useState } from 'preact/hooks'
import type { HeldRecords, Queue, Settled } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { apiPath, withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { recordKeyText, formatRecordPosition, parseRecordsResponse, type ConsoleRecord } from '../api/record.ts'
import { useAsyncAction } from '../parts/action.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { formatCount, formatCountWithNoun, formatExactDuration } from '../parts/format.ts'
import { LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { RelativeTime, TimeOfDay } from '../parts/time.tsx'
import { buildRouteLink, linkWithQuery, currentRoute } from '../router.ts'
import { ValuePreview } from '../records/record-table.tsx'

type UnacknowledgedRecord = ConsoleRecord & Pick<HeldRecords['records'][number], 'state' | 'attempts' | 'reason'>
type State = UnacknowledgedRecord['state']

/**
 * Labels of the record states. A `waiting` record is retried after its backoff, and a `ready` record can be retried
 * now.
 */
const STATES: Readonly<Record<State, string>> = {
  dead: 'Dead',
  waiting: 'Retry delayed',
  leased: 'In flight',
  ready: 'Ready to retry',
}
const ROWS_MAX = 200
const POLL_INTERVAL_MS = 3_000
const parseUnacknowledged = (text: string): { records: UnacknowledgedRecord[] } =>
  parseRecordsResponse(text) as unknown as { records: UnacknowledgedRecord[] }

export function QueueDetails({ topic, queue }: { topic: string; queue: string }) {
  const at = apiPath`v1/topics/${topic}/queues/${queue}`
  const { answer, problem, reload } = usePolledResource<Queue>(at, POLL_INTERVAL_MS)
  const state = (currentRoute.value.query.get('state') ?? 'dead') as State
  const unacknowledged = usePolledResource(
    withQueryParams(`${at}/records`, { state, limit: ROWS_MAX }),
    POLL_INTERVAL_MS,
    parseUnacknowledged,
  )
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  const reloadAll = (): void => {
    reload()
    unacknowledged.reload()
  }
  return (
    <>
      <header class="head">
        <h2>Queue {queue}</h2>
        <p class="muted">{summaryOf(answer)}</p>
      </header>
      <div class="tools">
        <span>
          Backlog: <strong>{answer.backlog === null ? '?' : formatCount(answer.backlog)}</strong>
        </span>
        {answer.oldestAt !== null && (
          <span>
            Oldest record: <RelativeTime at={answer.oldestAt} />
          </span>
        )}
        <div class="segments" role="group" aria-label="Record state">
          {Object.entries(STATES).map(([one, words]) => (
            <a key={one} href={linkWithQuery({ state: one })} aria-current={one === state}>
              {words} <strong>{formatCount(answer[one as State])}</strong>
            </a>
          ))}
        </div>
      </div>
      {isAllowedOnTopic('alter', topic) && <DeadRecordActions at={at} queue={answer} onDone={reloadAll} />}
      <ErrorNotice error={unacknowledged.problem} onRetry={unacknowledged.reload} />
      {unacknowledged.answer !== null && (
        <UnacknowledgedTable topic={topic} state={state} records={unacknowledged.answer.records} />
      )}
    </>
  )
}

function summaryOf({ attemptsMax, leaseMs, deadLetter }: Queue): string {
  const attempts =
    attemptsMax === 0 ? 'unlimited attempts' : `dead after ${formatCountWithNoun(attemptsMax, 'attempt')}`
  const copy = deadLetter === null || deadLetter === undefined ? '' : ` · dead-letter topic ${deadLetter}`
  return `${formatExactDuration(leaseMs)} lease · ${attempts}${copy}`
}

/**
 * Actions for dead records. Retrying a single record lets the user check that the cause is fixed before retrying all.
 */
function DeadRecordActions({ at, queue, onDone }: { at: string; queue: Queue; onDone: () => void }) {
  const [done, setDone] = useState<number | null>(null)
  const [isDiscarding, setDiscarding] = useState(false)
  const redrive = async (limit?: number): Promise<void> => {
    const { count: redriven } = await sendJson<Settled>('POST', `${at}/redrive`, limit === undefined ? {} : { limit })
    setDone(redriven)
    onDone()
  }
  const one = useAsyncAction(() => redrive(1))
  const all = useAsyncAction(() => redrive())
  const isBusy = one.isBusy || all.isBusy
  return (
    <div class="tools">
      {queue.dead > 0 && (
        <>
          <button type="button" class="primary" disabled={isBusy} onClick={all.run}>
            Retry all dead records ({formatCount(queue.dead)})
          </button>
          <button type="button" disabled={isBusy} onClick={one.run}>
            Retry one
          </button>
          <button type="button" class="danger quiet" onClick={() => setDiscarding(true)}>
            Discard all…
          </button>
        </>
      )}
      <span role="status" class="good">
        {done !== null && `${formatCountWithNoun(done, 'record')} queued for retry`}
      </span>
      <ErrorNotice error={one.error ?? all.error} />
      {isDiscarding && (
        <ConfirmDialog
          title="Discard dead records"
          name={queue.queue}
          button="Discard records"
          curl={buildCurlCommand(`${at}/dead`, { method: 'DELETE' })}
          act={async () => {
            await sendJson('DELETE', `${at}/dead`)
            setDiscarding(false)
            onDone()
          }}
          onClose={() => setDiscarding(false)}
        >
          <p>
            This removes <strong>{formatCountWithNoun(queue.dead, 'dead record')}</strong> from the queue without a
            retry. The records remain in the topic.
          </p>
        </ConfirmDialog>
      )}
    </div>
  )
}

function UnacknowledgedTable({
  topic,
  state,
  records,
}: {
  topic: string
  state: State
  records: readonly UnacknowledgedRecord[]
}) {
  if (records.length === 0) return <p class="muted">No records in this state.</p>
  return (
    <div class="record-rows">
      <DataTable
        label={STATES[state]}
        columns={COLUMNS}
        rows={records}
        keyOf={formatRecordPosition}
        linkOf={({ partition, offset }) =>
          buildRouteLink(['topics', topic], {
            partition,
            from: offset,
            at: formatRecordPosition({ partition, offset }),
          })
        }
        fills
        foot={records.length === ROWS_MAX && <p class="foot">Showing the first {ROWS_MAX} records.</p>}
      />
    </div>
  )
}

const COLUMNS: readonly TableColumn<UnacknowledgedRecord>[] = [
  { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
  { title: 'Time', kind: 'when', cell: ({ appendedAt }) => <TimeOfDay ms={appendedAt} /> },
  { title: 'Key', kind: 'code key', cell: (record) => recordKeyText(record) },
  { title: 'Value', kind: 'code value', cell: (record) => <ValuePreview record={record} /> },
  { title: 'Attempts', kind: 'number tries', cell: ({ attempts }) => attempts },
  { title: 'Failure reason', kind: 'reason', cell: ({ reason }) => <span title={reason}>{reason}</span> },
]
