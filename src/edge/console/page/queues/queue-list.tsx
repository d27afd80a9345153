// Lists the queues of a topic with their counts of waiting, in-flight and dead records.

import type { Queue, QueueList } from '../../../../../openapi/client/types.gen.ts'
import { toAbsoluteUrl, apiPath } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { formatCount } from '../parts/format.ts'
import { EmptyState, LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { RelativeTime } from '../parts/time.tsx'
import { buildRouteLink } from '../router.ts'

const COLUMNS: readonly TableColumn<Queue>[] = [
  { title: 'Queue', kind: 'name', cell: ({ queue }) => queue },
  { title: 'Backlog', kind: 'number', cell: ({ backlog }) => (backlog === null ? '?' : formatCount(backlog)) },
  { title: 'In flight', kind: 'number', cell: ({ leased }) => formatCount(leased) },
  { title: 'Awaiting retry', kind: 'number', cell: ({ ready, waiting }) => formatCount(ready + waiting) },
  { title: 'Oldest', kind: 'number', cell: ({ oldestAt }) => oldestAt !== null && <RelativeTime at={oldestAt} /> },
  { title: 'Dead', kind: 'number', cell: ({ dead }) => <span class={dead > 0 ? 'bad' : ''}>{formatCount(dead)}</span> },
]

export function QueueTable({ topic }: { topic: string }) {
  const { answer, problem, reload } = usePolledResource<QueueList>(apiPath`v1/topics/${topic}/queues`)
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.queues.length === 0) return <NoQueues topic={topic} />
  return (
    <DataTable
      label="Queues"
      columns={COLUMNS}
      rows={answer.queues}
      keyOf={({ queue }) => queue}
      linkOf={({ queue }) => buildRouteLink(['topics', topic, 'queues', queue])}
    />
  )
}

function NoQueues({ topic }: { topic: string }) {
  const queue = toAbsoluteUrl(apiPath`v1/topics/${topic}/queues/jobs`)
  return (
    <EmptyState title="No queues on this topic">
      <p>
        A queue delivers each record to one worker, retries it on failure, and marks it as dead after too many attempts.
        Create a queue and receive a record:
      </p>
      <CodeSnippet text={`curl -X PUT --json '{}' ${queue}`} label="Create a queue with curl" />
      <CodeSnippet text={`curl -X POST '${queue}/receive?wait=30s'`} label="Receive a record with curl" />
    </EmptyState>
  )
}
