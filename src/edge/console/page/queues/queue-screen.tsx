// The screen for one queue: its summary, and tabs for the jobs in each state, the attempts, the receivers, push delivery
// and the settings.

import { useLayoutEffect } from 'preact/hooks'
import type { Queue } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { usePolledResource } from '../api/polling.ts'
import { ChangesOfMissing, ChangeTable } from '../parts/change-table.tsx'
import { formatCount } from '../parts/format.ts'
import { ErrorNotice, LoadingIndicator } from '../parts/notice.tsx'
import { Tabs } from '../parts/tabs.tsx'
import { buildRouteLink, currentRoute, replaceRoute } from '../router.ts'
import { AttemptsTab } from './attempts/attempts-tab.tsx'
import { CompletedTab } from './jobs/completed-tab.tsx'
import { FindJobForm } from './jobs/find-job.tsx'
import { JobPanel } from './jobs/job-panel.tsx'
import { mayReadResults, ResultsTab } from './jobs/job-results.tsx'
import { JobsTab } from './jobs/jobs-tab.tsx'
import { KeysTab } from './keys-tab.tsx'
import { PauseControls } from './pause-controls.tsx'
import { PushTab } from './push-tab.tsx'
import { linkToQueue, type QueueName, queuePath } from './queue-paths.ts'
import { QueueSettingsTab } from './queue-settings.tsx'
import { formatJobCount, hasNoWorker, isPushFailing, JOB_STATES, type JobState } from './queue-state.tsx'
import { QueueStatusSummary } from './queue-status-summary.tsx'
import { ReceiversTab } from './receivers-tab.tsx'
import { JobByIdPanel } from './jobs/job-by-id.tsx'
import { AddJobButton } from './jobs/add-job.tsx'
import { DelayedJobsTab } from './jobs/delayed-jobs.tsx'

const POLL_INTERVAL_MS = 2_000
const STATES = Object.keys(JOB_STATES) as JobState[]
const TABS = [
  ...STATES,
  'completed',
  'results',
  'attempts',
  'keys',
  'receivers',
  'push',
  'settings',
  'changes',
] as const

type QueueTab = (typeof TABS)[number]

export function QueueScreen({ name, tab: wanted }: { name: QueueName; tab: string | undefined }) {
  const { answer: queue, problem, reload } = usePolledResource<Queue>(queuePath(name), POLL_INTERVAL_MS)
  const { query } = currentRoute.value
  const tab = TABS.find((one) => one === wanted) ?? (queue === null ? null : chooseTab(queue))
  // Store the chosen tab in the URL, so that it stays open when the counts change.
  useLayoutEffect(() => {
    if (tab !== null && tab !== wanted) replaceRoute(linkToQueue(name, tab, Object.fromEntries(query)))
  }, [tab, wanted])
  return (
    <section class="screen">
      <header class="head">
        <h1>
          <a href={buildRouteLink(['queues'])}>Queues</a> {name.queue}
        </h1>
        <p class="muted wraps">
          Topic <a href={buildRouteLink(['topics', name.topic])}>{name.topic}</a>
          {queue?.topic === queue?.queue && queue !== null && <OwnTopicLinks queue={queue} />}
        </p>
        {queue !== null && <FindJobForm queue={queue} />}
        {queue !== null && <AddJobButton queue={queue} onAdded={reload} />}
        {queue !== null && isAllowedOnTopic('alter', name.topic) && <PauseControls queue={queue} onChange={reload} />}
      </header>
      <ErrorNotice error={problem} onRetry={reload} />
      {queue === null || tab === null ? (
        problem === null ? (
          <LoadingIndicator />
        ) : (
          <ChangesOfMissing of={name} problem={problem} />
        )
      ) : (
        <>
          {!query.has('at') && !query.has('job') && <QueueStatusSummary queue={queue} />}
          <Tabs
            label="Queue sections"
            tabs={TABS.filter((one) => hasTab(queue, one)).map((one) => ({
              ...describeTab(queue, one),
              link: linkToQueue(name, one),
              isCurrent: one === tab,
              startsGroup: one === (hasTab(queue, 'results') ? 'results' : 'attempts'),
            }))}
          />
          <TabContent key={`${tab} ${queue.createdAt}`} queue={queue} tab={tab} onChange={reload} />
        </>
      )}
    </section>
  )
}

/** Lists the other topics of a queue with one name. */
function OwnTopicLinks({ queue }: { queue: Queue }) {
  const topics = { results: queue.results, progress: queue.progress, 'dead letters': queue.deadLetter }
  return (
    <>
      {Object.entries(topics).map(
        ([purpose, topic]) =>
          typeof topic === 'string' &&
          (purpose !== 'dead letters' || queue.dead > 0) && (
            <span key={purpose}>
              {' · '}
              <a href={buildRouteLink(['topics', topic])}>{purpose}</a>
            </span>
          ),
      )}
    </>
  )
}

function hasTab(queue: Queue, tab: QueueTab): boolean {
  if (tab === 'results') return mayReadResults(queue)
  return tab !== 'keys' || queue.busiestKeys !== undefined
}

/** Returns the tab that is most likely to answer why the user has opened the queue. */
function chooseTab(queue: Queue): QueueTab {
  const { waiting, delayed, inFlight, retrying, dead } = queue.jobs
  // A new coordinator does not know that pushes fail until the next attempt.
  if (isPushFailing(queue) || (queue.push !== undefined && retrying > 0)) return 'attempts'
  if (dead > 0) return 'dead'
  if (hasNoWorker(queue)) return 'waiting'
  if (retrying > 0) return 'retrying'
  if (queue.push !== undefined) return 'attempts'
  if (inFlight > 0) return 'in-flight'
  return waiting === 0 && (delayed ?? 0) > 0 ? 'delayed' : 'waiting'
}

function describeTab(queue: Queue, tab: QueueTab): { title: string; count?: string; isAlarming?: boolean } {
  switch (tab) {
    case 'attempts':
      return { title: queue.push === undefined ? 'Failed attempts' : 'Deliveries' }
    case 'receivers':
      return { title: 'Receivers', count: formatCount(queue.receiverCount), isAlarming: hasNoWorker(queue) }
    case 'completed':
      return { title: 'Completed' }
    case 'changes':
      return { title: 'Changes' }
    case 'results':
      return { title: 'Results' }
    case 'keys':
      return { title: 'Keys' }
    case 'push':
      return { title: 'Push' }
    case 'settings':
      return { title: 'Settings' }
    default:
      return {
        title: JOB_STATES[tab].label,
        count: formatJobCount(queue, tab),
        isAlarming: tab === 'dead' && queue.dead > 0,
      }
  }
}

function TabContent({ queue, tab, onChange }: { queue: Queue; tab: QueueTab; onChange: () => void }) {
  if (tab === 'settings') return <QueueSettingsTab queue={queue} onChange={onChange} />
  if (tab === 'changes') return <ChangeTable of={{ topic: queue.topic, queue: queue.queue }} />
  if (tab === 'push') return <PushTab queue={queue} onChange={onChange} />
  if (tab === 'keys') return <KeysTab queue={queue} />
  if (tab === 'receivers') return <ReceiversTab queue={queue} />

  const opened = currentRoute.value.query.get('at')
  const id = opened === null ? currentRoute.value.query.get('job') : null
  return (
    <div class={(opened ?? id) === null ? 'records jobs' : 'records jobs beside'}>
      <div class="list record-rows">
        {tab === 'results' ? (
          mayReadResults(queue) && <ResultsTab queue={queue} />
        ) : tab === 'delayed' ? (
          <DelayedJobsTab queue={queue} />
        ) : tab === 'completed' ? (
          <CompletedTab queue={queue} />
        ) : tab === 'attempts' ? (
          <AttemptsTab queue={queue} />
        ) : (
          <JobsTab queue={queue} state={tab} onChange={onChange} />
        )}
      </div>
      {id !== null && <JobByIdPanel key={id} queue={queue} id={id} onChange={onChange} />}
      {opened !== null && <JobPanel key={opened} queue={queue} at={opened} onChange={onChange} />}
    </div>
  )
}
