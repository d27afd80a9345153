// Lists the recently completed jobs of a queue, with their times and workers.

import type { JobEnding, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../../api/polling.ts'
import { type ConsoleRecord, formatRecordPosition, parseRecordsResponse, recordKeyText } from '../../api/record.ts'
import { escapeBidiControls, formatDuration } from '../../parts/format.ts'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { DataTable, type TableColumn } from '../../parts/table.tsx'
import { RelativeTime } from '../../parts/time.tsx'
import { VALUE_COLUMN } from '../../records/record-table.tsx'
import { currentRoute, linkWithQuery } from '../../router.ts'
import { queuePath } from '../queue-paths.ts'
import { isNamed } from './jobs-tab.tsx'

/** A job without an id has no record, and therefore only its position. */
type CompletedJob = ConsoleRecord & { readonly id?: string; readonly attempts: number; readonly ending: JobEnding }

const COLUMNS: readonly TableColumn<CompletedJob>[] = [
  { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
  {
    title: 'Id or key',
    kind: 'code job-id',
    cell: (job) => escapeBidiControls((isNamed(job) ? job.id : recordKeyText(job)) ?? '') || null,
  },
  { title: 'Completed', kind: 'when', cell: ({ ending }) => <RelativeTime at={ending.at!} /> },
  {
    title: 'Waited',
    kind: 'number tries',
    cell: ({ ending: { waitMs } }) => waitMs !== undefined && formatDuration(waitMs),
  },
  { title: 'Ran', kind: 'number tries', cell: ({ ending: { runMs } }) => runMs !== undefined && formatDuration(runMs) },
  { title: 'Attempts', kind: 'number tries', cell: ({ attempts }) => attempts },
  { title: 'Receiver', kind: 'receiver', cell: ({ ending }) => escapeBidiControls(ending.receiver ?? '') || null },
  {
    ...VALUE_COLUMN,
    cell: (job) => (job.id === undefined ? <span class="muted">deleted or not loaded</span> : VALUE_COLUMN.cell(job)),
  },
]

export function CompletedTab({ queue }: { queue: Queue }) {
  const { answer, problem, reload } = usePolledResource(
    `${queuePath(queue)}/completed?preview=1KiB`,
    undefined,
    parseRecordsResponse<{ jobs: CompletedJob[] }>,
  )
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.jobs.length === 0)
    return <p class="muted">The recent history has no completed jobs. It omits jobs that were received with ack=now.</p>
  return (
    <DataTable
      label="Completed jobs"
      columns={COLUMNS}
      rows={answer.jobs}
      keyOf={formatRecordPosition}
      linkOf={(job) => linkWithQuery({ at: formatRecordPosition(job) })}
      isCurrent={(job) => formatRecordPosition(job) === currentRoute.value.query.get('at')}
      fills
      foot={
        <p class="foot">
          These are the latest jobs, or a sample if the queue is busy. Find any other by its id, or search the topic.
        </p>
      }
    />
  )
}
