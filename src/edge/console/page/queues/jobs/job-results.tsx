// Shows the results of a queue's jobs, which are read from its results topic: the recent ones, or that of one job.

import type { Queue } from '../../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../../api/access.ts'
import { usePolledResource } from '../../api/polling.ts'
import { type ConsoleRecord, formatRecordPosition, parseRecordsResponse } from '../../api/record.ts'
import { recordsPath, withQueryParams } from '../../api/urls.ts'
import { escapeBidiControls } from '../../parts/format.ts'
import { ErrorNotice, LoadingIndicator } from '../../parts/notice.tsx'
import { DataTable, type TableColumn } from '../../parts/table.tsx'
import { RelativeTime } from '../../parts/time.tsx'
import { HighlightedJson } from '../../records/highlighted-json.tsx'
import { VALUE_PREVIEW_SIZE } from '../../records/merged-reader.ts'
import { VALUE_COLUMN } from '../../records/record-table.tsx'
import { buildRouteLink, currentRoute, linkWithQuery } from '../../router.ts'
import { JOB_POLL_INTERVAL_MS } from '../job-fate.tsx'

/** Number of records that are read from the end of the results topic, which other queues may share. */
const RECENT_RECORDS = 200

/** Polls the result of one job, or the recent results if `id` is null. `results` is newest first, and null at first. */
function useResults({ topic, queue, results: source }: Queue, id: string | null) {
  const prefix = `${topic}:${queue}:`
  const selection =
    id === null ? { from: `last:${RECENT_RECORDS}`, maxBytes: '8MiB' } : { from: 'state', key: prefix + id }
  const path = withQueryParams(recordsPath(source!, null), { ...selection, preview: VALUE_PREVIEW_SIZE })
  const { answer, problem } = usePolledResource(path, JOB_POLL_INTERVAL_MS, parseRecordsResponse)
  const results = [...new Map(answer?.records.map((record) => [record.key, record])).values()]
    .filter(({ key, tombstone }) => key?.startsWith(prefix) === true && tombstone !== true)
    .map((record) => ({ ...record, id: record.key!.slice(prefix.length) }))
    .sort((a, b) => b.appendedAt - a.appendedAt || b.offset - a.offset)
  return { results: answer && results, problem }
}

export function mayReadResults({ results }: Queue): boolean {
  return typeof results === 'string' && isAllowedOnTopic('read', results)
}

function linkToRecord({ results }: Queue, result: ConsoleRecord): string {
  return buildRouteLink(['topics', results!], {
    partition: result.partition,
    from: result.offset,
    at: formatRecordPosition(result),
  })
}

const COLUMNS: readonly TableColumn<ConsoleRecord & { id: string }>[] = [
  { title: 'Id', kind: 'code result-id', cell: ({ id }) => escapeBidiControls(id) },
  { title: 'Finished', kind: 'when', cell: ({ appendedAt }) => <RelativeTime at={appendedAt} /> },
  { ...VALUE_COLUMN, title: 'Result' },
]

export function ResultsTab({ queue }: { queue: Queue }) {
  const { query } = currentRoute.value
  const { results, problem } = useResults(queue, query.get('id'))
  const jobOf = ({ headers }: ConsoleRecord): string | undefined => headers?.['job-position']?.replace('-', '.')
  return (
    <>
      <ErrorNotice error={problem} />
      {results === null ? (
        problem === null && <LoadingIndicator />
      ) : results.length === 0 ? (
        <p class="muted">
          The last {RECENT_RECORDS} records of topic {queue.results} include no result of this queue.
        </p>
      ) : (
        <DataTable
          label="Recent results"
          columns={COLUMNS}
          rows={results}
          keyOf={formatRecordPosition}
          linkOf={(result) =>
            jobOf(result) === undefined ? linkToRecord(queue, result) : linkWithQuery({ at: jobOf(result) })
          }
          isCurrent={(result) => jobOf(result) === query.get('at')}
          fills
        />
      )}
    </>
  )
}

export function JobResultSection({ queue, job }: { queue: Queue; job: ConsoleRecord }) {
  const { headers, partition, offset, appendedAt } = job
  const id = headers?.['job-id'] || headers?.['sqs-id'] || `${partition}-${offset}-${appendedAt}`
  const result = useResults(queue, id).results?.at(0)
  if (result === undefined) return null
  return (
    <section>
      <h3>Result</h3>
      <p class="wraps">
        <code>
          <HighlightedJson text={result.json ?? `${result.valuePreview ?? ''}…`} />
        </code>{' '}
        <a href={linkToRecord(queue, result)}>View its record</a>
      </p>
    </section>
  )
}
