// The Schedules screen, which lists recurring schedules with their next run and lets the user run, pause or delete
// them.

import { useState } from 'preact/hooks'
import { mayOnSomeTopic, mayOnTopic } from '../api/access.ts'
import { absolute, path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { useAction } from '../parts/action.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { Confirm } from '../parts/confirm.tsx'
import { dateTime, span, zoneName } from '../parts/format.ts'
import { Empty, Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago } from '../parts/time.tsx'
import { linkTo } from '../place.ts'
import { Preview } from '../records/record-table.tsx'
import { NewSchedule } from './new-schedule.tsx'
import { readSchedules, type ShownSchedule } from './read-schedules.ts'

const STATES = {
  active: ['good', 'active'],
  paused: ['warn', 'paused'],
  ended: ['muted', 'ended'],
  'no-topic': ['bad', 'topic is missing'],
  refused: ['bad', 'record was rejected'],
} as const

export function SchedulesScreen() {
  const { answer, problem, reload } = useAnswer('v1/schedules', undefined, readSchedules)
  const [isMaking, setMaking] = useState(false)
  const [deleted, setDeleted] = useState<string | null>(null)
  const columns: readonly Column<ShownSchedule>[] = [
    { title: 'Name', kind: 'name', cell: ({ name }) => name },
    { title: 'Schedule', kind: 'code', cell: whenOf },
    { title: `Next run (${zoneName()})`, cell: (schedule) => <Next schedule={schedule} /> },
    { title: 'Last run', cell: ({ lastAt }) => lastAt !== undefined && <Ago at={lastAt} /> },
    { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
    { title: 'Value', kind: 'code rest', cell: ({ record }) => <Preview record={record} /> },
    {
      title: <span class="unseen">Actions</span>,
      cell: (schedule) =>
        mayOnTopic('write', schedule.topic) && (
          <Actions schedule={schedule} onDone={reload} onDelete={() => setDeleted(schedule.name)} />
        ),
    },
  ]
  return (
    <section class="screen">
      <header class="head">
        <h1>Schedules</h1>
        {mayOnSomeTopic('write') && (
          <button type="button" class="primary" onClick={() => setMaking(true)}>
            New schedule
          </button>
        )}
      </header>
      <Refusal error={problem} onRetry={reload} />
      {answer === null && problem === null && <Loading />}
      {answer?.length === 0 && <NoSchedules />}
      {answer !== null && answer.length > 0 && (
        <Table label="Schedules" columns={columns} rows={answer} keyOf={({ name }) => name} fills />
      )}
      {isMaking && <NewSchedule onClose={() => setMaking(false)} onDone={reload} />}
      {deleted !== null && (
        <Confirm
          title={`Delete schedule ${deleted}`}
          name={deleted}
          button="Delete schedule"
          curl={curlOf(path`v1/schedules/${deleted}`, { method: 'DELETE' })}
          act={async () => {
            await send('DELETE', path`v1/schedules/${deleted}`)
            setDeleted(null)
            reload()
          }}
          onClose={() => setDeleted(null)}
        >
          <p>The schedule stops publishing records. Records that it has already published remain in the topic.</p>
        </Confirm>
      )}
    </section>
  )
}

function whenOf({ cron, every, timeZone }: ShownSchedule): string {
  return cron === undefined ? `every ${every}` : `${cron}${timeZone === 'UTC' ? '' : ` ${timeZone}`}`
}

/** Shows the next run time. The tooltip also lists the following runs. */
function Next({ schedule: { state, nextTimes } }: { schedule: ShownSchedule }) {
  if (state !== 'active' || nextTimes.length === 0) return <span class={STATES[state][0]}>{STATES[state][1]}</span>
  const times = nextTimes.map((time) => dateTime(time).slice(0, -4))
  return (
    <span title={times.join('\n')}>
      {times[0]}, in {span(Math.max(nextTimes[0] - Date.now(), 0))}
    </span>
  )
}

interface ActionsProps {
  readonly schedule: ShownSchedule
  readonly onDone: () => void
  readonly onDelete: () => void
}

function Actions({ schedule: { name, state }, onDone, onDelete }: ActionsProps) {
  const [hasRun, setHasRun] = useState(false)
  const act = (what: 'run' | 'pause' | 'resume') => async (): Promise<void> => {
    await send('POST', `${path`v1/schedules/${name}`}/${what}`)
    setHasRun(what === 'run')
    onDone()
  }
  const run = useAction(act('run'))
  const toggle = useAction(act(state === 'paused' ? 'resume' : 'pause'))
  return (
    <span class="actions">
      <button type="button" class="link" disabled={run.isBusy} onClick={run.run}>
        {hasRun ? 'Published. Run again' : 'Run now'}
      </button>
      {state !== 'ended' && (
        <button type="button" class="link" disabled={toggle.isBusy} onClick={toggle.run}>
          {state === 'paused' ? 'Resume' : 'Pause'}
        </button>
      )}
      <button type="button" class="link" onClick={onDelete}>
        Delete…
      </button>
      <Refusal error={run.error ?? toggle.error} />
    </span>
  )
}

function NoSchedules() {
  const at = absolute(path`v1/schedules/nightly`)
  const body = '{"cron":"0 3 * * *","topic":"jobs","record":{"value":"clean up"}}'
  return (
    <Empty title="No schedules yet">
      <p>
        A schedule publishes a record to a topic at a fixed interval or according to a cron expression. One-off delayed
        records are listed on the <em>Scheduled</em> tab of their topic.
      </p>
      <CodeLine text={`curl -X PUT --json '${body}' ${at}`} label="Create a schedule with curl" />
    </Empty>
  )
}
