// The Receivers tab of a queue. It lists who is working on the queue, or explains how to start a worker.

import type { Queue, QueueReceiver } from '../../../../../openapi/client/types.gen.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { toAbsoluteUrl } from '../api/urls.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { escapeBidiControls, formatCount } from '../parts/format.ts'
import { EmptyState } from '../parts/notice.tsx'
import { DataTable, type TableColumn } from '../parts/table.tsx'
import { RelativeTime } from '../parts/time.tsx'
import { buildRouteLink } from '../router.ts'
import { queuePath } from './queue-paths.ts'

const TRANSPORTS: Readonly<Record<QueueReceiver['transport'], string>> = {
  http: 'HTTP',
  websocket: 'WebSocket',
  sqs: 'SQS',
  push: 'Push',
}

const COLUMNS: readonly TableColumn<QueueReceiver>[] = [
  { title: 'Receiver', kind: 'name wraps', cell: ({ name }) => escapeBidiControls(name) },
  { title: 'Transport', cell: ({ transport }) => TRANSPORTS[transport] },
  { title: 'In flight', kind: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
  { title: 'Last active', kind: 'number', cell: ({ lastActiveAt }) => <RelativeTime at={lastActiveAt} /> },
]

export function ReceiversTab({ queue }: { queue: Queue }) {
  const { receivers, receiverCount } = queue
  if (receivers.length === 0) return <NoReceivers queue={queue} />
  return (
    <DataTable
      label="Receivers"
      columns={COLUMNS}
      rows={receivers}
      keyOf={({ transport, name }) => `${transport} ${name}`}
      foot={
        receiverCount > receivers.length && (
          <p class="foot">
            Showing {receivers.length} of {formatCount(receiverCount)} receivers.
          </p>
        )
      }
    />
  )
}

function NoReceivers({ queue }: { queue: Queue }) {
  const { topic } = queue
  if (queue.push !== undefined) {
    return <p class="muted">The broker pushes the jobs of this queue to an endpoint, so the queue needs no worker.</p>
  }
  const names = queue.queue === topic ? topic : `${topic} --queue ${queue.queue}`
  return (
    <EmptyState title="No receivers in the last minute">
      <p>
        Start a worker that runs a command for each job, or <a href="docs/manual/workers">write one</a>. To send the
        jobs to a URL instead, <a href={buildRouteLink(['queues', topic, queue.queue, 'push'])}>enable push</a>.
      </p>
      <CodeSnippet
        text={`naru work --server ${toAbsoluteUrl('.').replace(/\/$/, '')} ${names} -- ./handle-job`}
        label="Start a worker"
      />
      <CodeSnippet
        text={buildCurlCommand(`${queuePath(queue)}/receive?wait=30s`, { method: 'POST' })}
        label="Receive a job with curl"
      />
    </EmptyState>
  )
}
