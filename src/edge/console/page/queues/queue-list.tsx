// Lists the queues of a topic with their counts of waiting, in-flight and dead records.

import type { Queue, QueueList } from '../../../../../openapi/client/types.gen.ts'
import { absolute, path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { count } from '../parts/format.ts'
import { Empty, Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago } from '../parts/time.tsx'
import { linkTo } from '../place.ts'

const COLUMNS: readonly Column<Queue>[] = [
  { title: 'Queue', kind: 'name', cell: ({ queue }) => queue },
  { title: 'Backlog', kind: 'number', cell: ({ backlog }) => (backlog === null ? '?' : count(backlog)) },
  { title: 'In flight', kind: 'number', cell: ({ leased }) => count(leased) },
  { title: 'Awaiting retry', kind: 'number', cell: ({ ready, waiting }) => count(ready + waiting) },
  { title: 'Oldest', kind: 'number', cell: ({ oldestAt }) => oldestAt !== null && <Ago at={oldestAt} /> },
  { title: 'Dead', kind: 'number', cell: ({ dead }) => <span class={dead > 0 ? 'bad' : ''}>{count(dead)}</span> },
]

export function Queues({ topic }: { topic: string }) {
  const { answer, problem, reload } = useAnswer<QueueList>(path`v1/topics/${topic}/queues`)
  if (answer === null) return problem === null ? <Loading /> : <Refusal error={problem} onRetry={reload} />
  if (answer.queues.length === 0) return <NoQueues topic={topic} />
  return (
    <Table
      label="Queues"
      columns={COLUMNS}
      rows={answer.queues}
      keyOf={({ queue }) => queue}
      linkOf={({ queue }) => linkTo(['topics', topic, 'queues', queue])}
    />
  )
}

function NoQueues({ topic }: { topic: string }) {
  const queue = absolute(path`v1/topics/${topic}/queues/jobs`)
  return (
    <Empty title="No queues on this topic">
      <p>
        A queue delivers each record to one worker, retries it on failure, and marks it as dead after too many attempts.
        Create a queue and receive a record:
      </p>
      <CodeLine text={`curl -X PUT --json '{}' ${queue}`} label="Create a queue with curl" />
      <CodeLine text={`curl -X POST '${queue}/receive?wait=30s'`} label="Receive a record with curl" />
    </Empty>
  )
}
