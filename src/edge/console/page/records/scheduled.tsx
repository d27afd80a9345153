// Lists the delayed records of a topic, which can be cancelled until they are delivered.

import { useState } from 'preact/hooks'
import type { Scheduled as ScheduledRecord, ScheduledList } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { apiPath, withQueryParams } from '../api/urls.ts'
import { LIST_PREVIEW_SIZE } from '../api/list-preview.ts'
import { usePolledResource } from '../api/polling.ts'
import { fetchJson, sendJson } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { recordKeyText, parseRecordsResponse, type ConsoleRecord } from '../api/record.ts'
import { liveNow } from '../parts/clock.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { FormDialog } from '../parts/form-dialog.tsx'
import {
  escapeBidiControls,
  formatCountWithNoun,
  formatDateTime,
  formatDuration,
  timeZoneName,
} from '../parts/format.ts'
import { EmptyState, LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { currentRoute, linkWithQuery } from '../router.ts'
import { ValuePreview } from './record-table.tsx'

type DelayedRecord = ConsoleRecord & Pick<ScheduledRecord, 'id' | 'deliverAt' | 'debounce' | 'cancelledIn'>

const ROWS_MAX = 500
/** The count is polled rarely, because the broker scans all delayed records of the topic for it. */
const COUNT_POLL_INTERVAL_MS = 30_000
const parseScheduled = (text: string): { scheduled: DelayedRecord[]; after: string | null } =>
  parseRecordsResponse(text) as unknown as { scheduled: DelayedRecord[]; after: string | null }

export function ScheduledRecordsTab({ topic }: { topic: string }) {
  const at = apiPath`v1/topics/${topic}/scheduled`
  const after = currentRoute.value.query.get('after') ?? undefined
  const { answer, problem, reload } = usePolledResource(
    withQueryParams(at, { after, limit: ROWS_MAX, preview: LIST_PREVIEW_SIZE }),
    undefined,
    parseScheduled,
  )
  const [cancelling, setCancelling] = useState<string | null>(null)
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.scheduled.length === 0 && after === undefined && cancelling === null)
    return <NothingScheduled topic={topic} />
  const columns: readonly TableColumn<DelayedRecord>[] = [
    { title: `Delivery time (${timeZoneName()})`, cell: ({ deliverAt }) => formatDateTime(deliverAt).slice(0, -4) },
    { title: 'Due in', kind: 'number', cell: ({ deliverAt }) => formatDuration(Math.max(deliverAt - liveNow(), 0)) },
    ...(answer.scheduled.some(({ debounce }) => debounce !== undefined)
      ? [
          {
            title: 'Debounce id',
            kind: 'code clipped' as const,
            cell: ({ debounce }: DelayedRecord) => debounce ?? null,
          },
        ]
      : []),
    ...(answer.scheduled.some(({ cancelledIn }) => cancelledIn !== undefined)
      ? [
          {
            title: 'Cancelled in',
            kind: 'code clipped' as const,
            cell: ({ cancelledIn }: DelayedRecord) => cancelledIn?.join(', ') ?? null,
          },
        ]
      : []),
    { title: 'Key', kind: 'code clipped', cell: (record) => escapeBidiControls(recordKeyText(record) ?? '') || null },
    { title: 'Value', kind: 'code rest', cell: (record) => <ValuePreview record={record} /> },
    ...(isAllowedOnTopic('write', topic)
      ? [
          {
            title: <span class="unseen">Actions</span>,
            cell: ({ id }: DelayedRecord) => (
              <button type="button" class="link" onClick={() => setCancelling(id)}>
                Cancel…
              </button>
            ),
          },
        ]
      : []),
  ]
  return (
    <>
      <DataTable
        key={after}
        label="Delayed records"
        columns={columns}
        rows={answer.scheduled}
        keyOf={({ id }) => id}
        fills
        foot={
          <div class="foot actions">
            {after === undefined && answer.after !== null && (
              <TruncationNote at={at} shownCount={answer.scheduled.length} />
            )}
            {after !== undefined && answer.scheduled.length === 0 && <span>No later records.</span>}
            {after !== undefined && <a href={linkWithQuery({ after: null })}>First page</a>}
            {answer.after !== null && <a href={linkWithQuery({ after: answer.after })}>Next page</a>}
            {isAllowedOnTopic('alter', topic) && <CancelAllButton topic={topic} at={at} onDone={reload} />}
          </div>
        }
      />
      {cancelling !== null && (
        <CancelDialog
          at={`${at}/${encodeURIComponent(cancelling)}`}
          onDone={reload}
          onClose={() => setCancelling(null)}
        />
      )}
    </>
  )
}

function countPath(at: string): string {
  return withQueryParams(at, { limit: 1, count: 'true', preview: LIST_PREVIEW_SIZE })
}

function useDelayedCount(at: string): number | undefined {
  return usePolledResource<ScheduledList>(countPath(at), COUNT_POLL_INTERVAL_MS).answer?.count
}

function TruncationNote({ at, shownCount }: { at: string; shownCount: number }) {
  const count = useDelayedCount(at)
  return (
    <span>
      Showing the first {shownCount} {count === undefined ? 'records' : `of ${formatCountWithNoun(count, 'record')}`}.
    </span>
  )
}

interface CancelAllProps {
  readonly topic: string
  readonly at: string
  readonly onDone: () => void
}

function CancelAllButton({ topic, at, onDone }: CancelAllProps) {
  const [isOpen, setOpen] = useState(false)
  return (
    <>
      <button type="button" class="link" onClick={() => setOpen(true)}>
        Discard all
      </button>
      {isOpen && <CancelAllDialog topic={topic} at={at} onDone={onDone} onClose={() => setOpen(false)} />}
    </>
  )
}

function CancelAllDialog({ topic, at, onDone, onClose }: CancelAllProps & { onClose: () => void }) {
  const polled = useDelayedCount(at)
  const [recounted, setRecounted] = useState<number | null>(null)
  const count = recounted ?? polled
  return (
    <ConfirmDialog
      title={`Discard the delayed records of ${topic}`}
      name={topic}
      button="Discard records"
      curl={buildCurlCommand(at, { method: 'DELETE' })}
      isReady={count !== undefined}
      act={async () => {
        const { count: latest = 0 } = await fetchJson<ScheduledList>(countPath(at))
        // A busy topic always has a few more, so the user is asked only once.
        if (recounted === null && latest > count!) {
          setRecounted(latest)
          const amount = formatCountWithNoun(latest, 'delayed record')
          throw new Error(`Nothing was discarded, because the topic now has ${amount}. To discard them, confirm again.`)
        }
        await sendJson('DELETE', at)
        onClose()
        onDone()
      }}
      onClose={onClose}
    >
      <p>
        <strong>{count === undefined ? 'The records' : formatCountWithNoun(count, 'record')}</strong> will never be
        delivered to any queue, consumer group or reader of the topic. Recurring schedules and the retries of consumer
        groups are not affected.
      </p>
    </ConfirmDialog>
  )
}

function CancelDialog({ at, onDone, onClose }: { at: string; onDone: () => void; onClose: () => void }) {
  const cancel = async (): Promise<void> => {
    await sendJson('DELETE', at)
    onClose()
    onDone()
  }
  return (
    <FormDialog
      title="Cancel this delayed record"
      button="Delete record"
      isDestructive
      curl={buildCurlCommand(at, { method: 'DELETE' })}
      onSubmit={cancel}
      onClose={onClose}
    >
      <p>
        This deletes the record for every queue, consumer group and reader of the topic. To cancel a job in only one
        queue, open it on that queue's page.
      </p>
    </FormDialog>
  )
}

function NothingScheduled({ topic }: { topic: string }) {
  const to = `${apiPath`v1/topics/${topic}/records`}?delay=10m`
  return (
    <EmptyState title="No delayed records">
      <p>
        If you publish a record with a delay, the broker stores it and appends it to the topic when the delay has
        passed:
      </p>
      <CodeSnippet
        text={buildCurlCommand(to, { method: 'POST', contentType: 'text/plain', body: 'hello from ten minutes ago' })}
        label="Schedule a record with curl"
      />
    </EmptyState>
  )
}
