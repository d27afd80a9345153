// Lists queues with their state and job counts: all queues on the Queues screen, and a topic's queues in its tab.

import type { Queue, QueueList, QueuePage } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnSomeGroup, isAllowedOnSomeTopic, isAllowedOnTopic } from '../api/access.ts'
import { buildCurlCommand, buildJsonCurlCommand } from '../api/curl.ts'
import { usePolledResource } from '../api/polling.ts'
import { apiPath } from '../api/urls.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { formatCount } from '../parts/format.ts'
import { EmptyState, LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { PagedList } from '../parts/paged-list.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { SampledTime } from '../parts/time.tsx'
import { currentRoute, linkWithQuery, replaceRouteQuery } from '../router.ts'
import { CreateQueueDialog } from './create-queue.tsx'
import { linkToQueue, queuePath } from './queue-paths.ts'
import { formatJobCount, JOB_STATES, type JobState, QueueStateLabel } from './queue-state.tsx'

const NAME_COLUMN: TableColumn<Queue> = { title: 'Queue', kind: 'name', cell: ({ queue }) => queue }
const STATUS_COLUMNS: readonly TableColumn<Queue>[] = [
  { title: 'State', cell: (queue) => <QueueStateLabel queue={queue} /> },
  ...(Object.keys(JOB_STATES) as JobState[]).map((state) => ({
    title: JOB_STATES[state].label,
    kind: 'number',
    cell: (queue: Queue) => (
      <span class={state === 'dead' && queue.dead > 0 ? 'bad' : ''}>{formatJobCount(queue, state)}</span>
    ),
  })),
  { title: 'Completed', kind: 'number', cell: ({ completed }) => formatCount(completed) },
  { title: 'Oldest', kind: 'number', cell: ({ oldestAt }) => oldestAt !== null && <SampledTime at={oldestAt} /> },
]
export const QUEUE_COLUMNS: readonly TableColumn<Queue>[] = [
  NAME_COLUMN,
  { title: 'Topic', kind: 'clipped', cell: ({ topic, queue }) => topic !== queue && topic },
  ...STATUS_COLUMNS,
]

export function QueuesScreen() {
  return (
    <PagedList
      title="Queues"
      what="queues"
      hasStatsParameter={false}
      rowsOf={({ queues }: QueuePage) => queues}
      columns={QUEUE_COLUMNS}
      nameOf={({ topic, queue }) => `${topic}/${queue}`}
      linkOf={(queue) => linkToQueue(queue)}
      empty={<NoQueues />}
    >
      {isAllowedOnSomeTopic('read') && <NewQueueButton topic={null} />}
    </PagedList>
  )
}

export function TopicQueuesTab({ topic }: { topic: string }) {
  const { answer, problem, reload } = usePolledResource<QueueList>(apiPath`v1/topics/${topic}/queues`)
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  return (
    <>
      {answer.queues.length === 0 ? (
        <NoQueuesOnTopic topic={topic} />
      ) : (
        <DataTable
          label="Queues"
          columns={[NAME_COLUMN, ...STATUS_COLUMNS]}
          rows={answer.queues}
          keyOf={({ queue }) => queue}
          linkOf={(queue) => linkToQueue(queue)}
        />
      )}
      <div>{isAllowedOnTopic('read', topic) && <NewQueueButton topic={topic} />}</div>
    </>
  )
}

function NewQueueButton({ topic }: { topic: string | null }) {
  if (!isAllowedOnSomeGroup('consume')) return null
  return (
    <>
      <a class={topic === null ? 'button primary' : 'button'} href={linkWithQuery({ new: 1 })}>
        New queue
      </a>
      {currentRoute.value.query.has('new') && (
        <CreateQueueDialog topic={topic} onClose={() => replaceRouteQuery({ new: null })} />
      )}
    </>
  )
}

function NoQueues() {
  const path = 'v1/queues/mail'
  return (
    <EmptyState title="No queues yet">
      <p>A queue gives each job to one worker, and retries it on failure. Adding a job creates its queue:</p>
      <CodeSnippet text={buildJsonCurlCommand('POST', `${path}/jobs`, { to: 'ann' })} label="Add a job with curl" />
      <CodeSnippet
        text={buildCurlCommand(`${path}/receive?wait=30s`, { method: 'POST' })}
        label="Receive a job with curl"
      />
    </EmptyState>
  )
}

function NoQueuesOnTopic({ topic }: { topic: string }) {
  const path = queuePath({ topic, queue: 'jobs' })
  return (
    <EmptyState title="No queues on this topic">
      <p>
        A queue delivers each record to one worker, retries it on failure, and marks it as dead after too many attempts.
        Create a queue and receive a record:
      </p>
      <CodeSnippet text={buildJsonCurlCommand('PUT', path, {})} label="Create a queue with curl" />
      <CodeSnippet
        text={buildCurlCommand(`${path}/receive?wait=30s`, { method: 'POST' })}
        label="Receive a record with curl"
      />
    </EmptyState>
  )
}
