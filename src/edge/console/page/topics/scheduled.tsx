// Lists the delayed records of a topic, which can be cancelled until they are delivered.

import type { Scheduled as ScheduledRecord } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import { path, withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { keyOf, readAnswer, type ShownRecord } from '../api/record.ts'
import { useAction } from '../parts/action.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { dateTime, span, zoneName } from '../parts/format.ts'
import { Empty, Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Preview } from '../records/record-table.tsx'

type Waiting = ShownRecord & Pick<ScheduledRecord, 'id' | 'deliverAt'>

const SHOWN_MAX = 500
const readScheduled = (text: string): { scheduled: Waiting[]; after: string | null } =>
  readAnswer(text) as unknown as { scheduled: Waiting[]; after: string | null }

export function Scheduled({ topic }: { topic: string }) {
  const at = path`v1/topics/${topic}/scheduled`
  const { answer, problem, reload } = useAnswer(withQuery(at, { limit: SHOWN_MAX }), undefined, readScheduled)
  if (answer === null) return problem === null ? <Loading /> : <Refusal error={problem} onRetry={reload} />
  if (answer.scheduled.length === 0) return <NothingScheduled topic={topic} />
  const columns: readonly Column<Waiting>[] = [
    { title: `Delivery time (${zoneName()})`, cell: ({ deliverAt }) => dateTime(deliverAt).slice(0, -4) },
    { title: 'Due in', kind: 'number', cell: ({ deliverAt }) => span(Math.max(deliverAt - Date.now(), 0)) },
    { title: 'Key', kind: 'code', cell: (record) => keyOf(record) },
    { title: 'Value', kind: 'code rest', cell: (record) => <Preview record={record} /> },
    ...(mayOnTopic('write', topic)
      ? [
          {
            title: <span class="unseen">Actions</span>,
            cell: ({ id }: Waiting) => <CallBack at={`${at}/${encodeURIComponent(id)}`} onDone={reload} />,
          },
        ]
      : []),
  ]
  return (
    <Table
      label="Scheduled records"
      columns={columns}
      rows={answer.scheduled}
      keyOf={({ id }) => id}
      fills
      foot={answer.after !== null && <p class="foot">Showing the first {answer.scheduled.length} records.</p>}
    />
  )
}

function CallBack({ at, onDone }: { at: string; onDone: () => void }) {
  const { isBusy, error, run } = useAction(async () => {
    await send('DELETE', at)
    onDone()
  })
  return (
    <button type="button" class="link" disabled={isBusy} onClick={run} title={error?.message}>
      {error === null ? 'Cancel' : 'Cancel failed. Retry'}
    </button>
  )
}

function NothingScheduled({ topic }: { topic: string }) {
  const to = `${path`v1/topics/${topic}/records`}?delay=10m`
  return (
    <Empty title="No scheduled records">
      <p>
        If you publish a record with a delay, the broker stores it and appends it to the topic when the delay has
        passed:
      </p>
      <CodeLine
        text={curlOf(to, { method: 'POST', contentType: 'text/plain', body: 'hello from ten minutes ago' })}
        label="Schedule a record with curl"
      />
    </Empty>
  )
}
