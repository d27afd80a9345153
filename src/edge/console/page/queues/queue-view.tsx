// The view of one queue. It shows record counts by state, lists unacknowledged records without leasing them, and offers
// to retry or discard dead records.

import { useState } from 'preact/hooks'
import type { HeldRecords, Queue, Settled } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import { path, withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { keyOf, placeOf, readAnswer, type ShownRecord } from '../api/record.ts'
import { useAction } from '../parts/action.ts'
import { Confirm } from '../parts/confirm.tsx'
import { count, counted, exactSpan } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago, Clock } from '../parts/time.tsx'
import { linkTo, linkWith, place } from '../place.ts'
import { Preview } from '../records/record-table.tsx'

type Held = ShownRecord & Pick<HeldRecords['records'][number], 'state' | 'attempts' | 'reason'>
type State = Held['state']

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
const SHOWN_MAX = 200
const EVERY_MS = 3_000
const readHeld = (text: string): { records: Held[] } => readAnswer(text) as unknown as { records: Held[] }

export function QueueView({ topic, queue }: { topic: string; queue: string }) {
  const at = path`v1/topics/${topic}/queues/${queue}`
  const { answer, problem, reload } = useAnswer<Queue>(at, EVERY_MS)
  const state = (place.value.query.get('state') ?? 'dead') as State
  const held = useAnswer(withQuery(`${at}/records`, { state, limit: SHOWN_MAX }), EVERY_MS, readHeld)
  if (answer === null) return problem === null ? <Loading /> : <Refusal error={problem} onRetry={reload} />
  const again = (): void => {
    reload()
    held.reload()
  }
  return (
    <>
      <header class="head">
        <h2>Queue {queue}</h2>
        <p class="muted">{summaryOf(answer)}</p>
      </header>
      <div class="tools">
        <span>
          Backlog: <strong>{answer.backlog === null ? '?' : count(answer.backlog)}</strong>
        </span>
        {answer.oldestAt !== null && (
          <span>
            Oldest record: <Ago at={answer.oldestAt} />
          </span>
        )}
        <div class="segments" role="group" aria-label="Record state">
          {Object.entries(STATES).map(([one, words]) => (
            <a key={one} href={linkWith({ state: one })} aria-current={one === state}>
              {words} <strong>{count(answer[one as State])}</strong>
            </a>
          ))}
        </div>
      </div>
      {mayOnTopic('alter', topic) && <DeadActions at={at} queue={answer} onDone={again} />}
      <Refusal error={held.problem} onRetry={held.reload} />
      {held.answer !== null && <HeldTable topic={topic} state={state} records={held.answer.records} />}
    </>
  )
}

function summaryOf({ attemptsMax, leaseMs, deadLetter }: Queue): string {
  const attempts = attemptsMax === 0 ? 'unlimited attempts' : `dead after ${counted(attemptsMax, 'attempt')}`
  const copy = deadLetter === null || deadLetter === undefined ? '' : ` · dead-letter topic ${deadLetter}`
  return `${exactSpan(leaseMs)} lease · ${attempts}${copy}`
}

/**
 * Actions for dead records. Retrying a single record lets the user check that the cause is fixed before retrying all.
 */
function DeadActions({ at, queue, onDone }: { at: string; queue: Queue; onDone: () => void }) {
  const [done, setDone] = useState<number | null>(null)
  const [isDiscarding, setDiscarding] = useState(false)
  const redrive = async (limit?: number): Promise<void> => {
    const { count: redriven } = await send<Settled>('POST', `${at}/redrive`, limit === undefined ? {} : { limit })
    setDone(redriven)
    onDone()
  }
  const one = useAction(() => redrive(1))
  const all = useAction(() => redrive())
  const isBusy = one.isBusy || all.isBusy
  return (
    <div class="tools">
      {queue.dead > 0 && (
        <>
          <button type="button" class="primary" disabled={isBusy} onClick={all.run}>
            Retry all dead records ({count(queue.dead)})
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
        {done !== null && `${counted(done, 'record')} queued for retry`}
      </span>
      <Refusal error={one.error ?? all.error} />
      {isDiscarding && (
        <Confirm
          title="Discard dead records"
          name={queue.queue}
          button="Discard records"
          curl={curlOf(`${at}/dead`, { method: 'DELETE' })}
          act={async () => {
            await send('DELETE', `${at}/dead`)
            setDiscarding(false)
            onDone()
          }}
          onClose={() => setDiscarding(false)}
        >
          <p>
            This removes <strong>{counted(queue.dead, 'dead record')}</strong> from the queue without a retry. The
            records remain in the topic.
          </p>
        </Confirm>
      )}
    </div>
  )
}

function HeldTable({ topic, state, records }: { topic: string; state: State; records: readonly Held[] }) {
  if (records.length === 0) return <p class="muted">No records in this state.</p>
  return (
    <div class="record-rows">
      <Table
        label={STATES[state]}
        columns={COLUMNS}
        rows={records}
        keyOf={placeOf}
        linkOf={({ partition, offset }) =>
          linkTo(['topics', topic], { partition, from: offset, at: placeOf({ partition, offset }) })
        }
        fills
        foot={records.length === SHOWN_MAX && <p class="foot">Showing the first {SHOWN_MAX} records.</p>}
      />
    </div>
  )
}

const COLUMNS: readonly Column<Held>[] = [
  { title: 'Partition · Offset', kind: 'place', cell: ({ partition, offset }) => `${partition} · ${offset}` },
  { title: 'Time', kind: 'when', cell: ({ appendedAt }) => <Clock ms={appendedAt} /> },
  { title: 'Key', kind: 'code key', cell: (record) => keyOf(record) },
  { title: 'Value', kind: 'code value', cell: (record) => <Preview record={record} /> },
  { title: 'Attempts', kind: 'number tries', cell: ({ attempts }) => attempts },
  { title: 'Failure reason', kind: 'reason', cell: ({ reason }) => <span title={reason}>{reason}</span> },
]
