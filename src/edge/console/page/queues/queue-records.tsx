// Lists the unacknowledged jobs of a queue by state, without leasing them, and offers to retry or discard dead ones.

import { useState } from 'preact/hooks'
import type { Queue, Settled } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { recordKeyText, formatRecordPosition } from '../api/record.ts'
import { useAsyncAction } from '../parts/action.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { escapeBidiControls, formatCount, formatCountWithNoun } from '../parts/format.ts'
import { ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { TimeOfDay } from '../parts/time.tsx'
import { linkWithQuery, currentRoute } from '../router.ts'
import { ValuePreview } from '../records/record-table.tsx'
import { type Job, JOB_POLL_INTERVAL_MS, JOB_STATE_LABELS, JobPanel, parseJobs } from './job-panel.tsx'
import { queuePath } from './queue-paths.ts'

const ROWS_MAX = 200
const STATES = Object.keys(JOB_STATE_LABELS) as Job['state'][]

export function QueueRecords({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const path = queuePath(queue)
  const { query } = currentRoute.value
  const state = STATES.find((one) => one === query.get('state')) ?? 'dead'
  const opened = query.get('at')
  const [partition, offset] = query.get('from')?.split('.') ?? []
  const { answer, problem, reload } = usePolledResource(
    withQueryParams(`${path}/records`, { state, partition, offset, limit: ROWS_MAX }),
    JOB_POLL_INTERVAL_MS,
    parseJobs,
  )
  const reloadAll = (): void => {
    onChange()
    reload()
  }
  return (
    <div class={opened === null ? 'records jobs' : 'records beside'}>
      <div class="list record-rows">
        <div class="tools spread">
          <div class="segments" role="group" aria-label="Record state">
            {STATES.map((one) => (
              <a key={one} href={linkWithQuery({ state: one, from: null, at: null })} aria-current={one === state}>
                {JOB_STATE_LABELS[one]} <strong>{formatCount(queue[one])}</strong>
              </a>
            ))}
          </div>
          {state === 'dead' && isAllowedOnTopic('alter', queue.topic) && (
            <DeadRecordActions at={path} queue={queue} onDone={reloadAll} />
          )}
        </div>
        <ErrorNotice error={problem} onRetry={reload} />
        {answer !== null && (
          <JobTable
            state={state}
            jobs={answer.records}
            nextPage={findNextPage(queue, state, answer.records, partition, offset)}
            isFirstPage={partition === undefined}
            opened={opened}
          />
        )}
      </div>
      {opened !== null && <JobPanel key={opened} queue={queue} at={opened} state={state} onChange={reloadAll} />}
    </div>
  )
}

/**
 * Shows the actions for dead records. The user can retry one record first, to check that the cause is fixed before
 * retrying all records.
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
            This removes <strong>{formatCountWithNoun(queue.dead, 'dead record')}</strong> from the queue. Discarded
            records cannot be retried, but they remain in the topic.
          </p>
        </ConfirmDialog>
      )}
    </div>
  )
}

/**
 * Returns the position at which the next page starts, or null if no jobs follow. The first page covers all partitions,
 * and each later page covers one, starting at `partition` and `offset`.
 */
function findNextPage(
  queue: Queue,
  state: Job['state'],
  jobs: readonly Job[],
  partition?: string,
  offset?: string,
): string | null {
  const last = jobs.at(-1)
  if (last === undefined && partition === undefined) return null
  const current = last?.partition ?? Number(partition)
  const total = queue.partitions.find((one) => one.partition === current)?.[state] ?? 0
  const hasAllOfPartition = Number(offset ?? 0) === 0 && jobs.filter((job) => job.partition === current).length >= total
  if (last !== undefined && !hasAllOfPartition) return formatRecordPosition({ ...last, offset: last.offset + 1 })
  const next = queue.partitions.find((one) => one.partition > current && one[state] > 0)
  return next === undefined ? null : formatRecordPosition({ partition: next.partition, offset: 0 })
}

interface JobTableProps {
  readonly state: Job['state']
  readonly jobs: readonly Job[]
  /** The position at which the next page starts, or null on the last page. */
  readonly nextPage: string | null
  readonly isFirstPage: boolean
  /** The `partition.offset` of the open job, or null if none is open. */
  readonly opened: string | null
}

function JobTable({ state, jobs, nextPage, isFirstPage, opened }: JobTableProps) {
  const links = (!isFirstPage || nextPage !== null) && (
    <p class="foot actions">
      {!isFirstPage && <a href={linkWithQuery({ from: null })}>First page</a>}
      {nextPage !== null && <a href={linkWithQuery({ from: nextPage })}>Next page</a>}
    </p>
  )
  if (jobs.length === 0) {
    return (
      <>
        <p class="muted">{isFirstPage ? 'No records in this state.' : 'No more records in this partition.'}</p>
        {links}
      </>
    )
  }
  return (
    <DataTable
      label={JOB_STATE_LABELS[state]}
      columns={COLUMNS}
      rows={jobs}
      keyOf={formatRecordPosition}
      linkOf={(job) => linkWithQuery({ at: formatRecordPosition(job) })}
      isCurrent={(job) => formatRecordPosition(job) === opened}
      fills
      foot={links}
    />
  )
}

const COLUMNS: readonly TableColumn<Job>[] = [
  { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
  { title: 'Time', kind: 'when', cell: ({ appendedAt }) => <TimeOfDay ms={appendedAt} /> },
  { title: 'Key', kind: 'code key', cell: (record) => escapeBidiControls(recordKeyText(record) ?? '') },
  { title: 'Value', kind: 'code value', cell: (record) => <ValuePreview record={record} /> },
  { title: 'Attempts', kind: 'number tries', cell: ({ attempts }) => attempts },
  { title: 'Failure reason', kind: 'reason', cell: ({ reason = '' }) => escapeBidiControls(reason) },
]
