// The screen for one queue, with a pause button and tabs for its jobs, push delivery and settings.

import type { Queue } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { usePolledResource } from '../api/polling.ts'
import { sendJson } from '../api/request.ts'
import { TimeSeriesChart } from '../charts/chart.tsx'
import { useAsyncAction } from '../parts/action.ts'
import { LabeledValue } from '../parts/figure.tsx'
import { formatCount, formatCountWithNoun } from '../parts/format.ts'
import { ErrorNotice, LoadingIndicator } from '../parts/notice.tsx'
import { Tabs } from '../parts/tabs.tsx'
import { RelativeTime } from '../parts/time.tsx'
import { buildRouteLink, currentRoute } from '../router.ts'
import { PushTab } from './push-tab.tsx'
import { buildRateSeries, type QueueSample, useQueueHistory } from './queue-history.ts'
import { linkToQueue, type QueueName, queuePath } from './queue-paths.ts'
import { QueueRecords } from './queue-records.tsx'
import { QueueSettingsTab } from './queue-settings.tsx'
import { formatBacklog, QueueStateLabel } from './queue-state.tsx'

const POLL_INTERVAL_MS = 2_000
const TABS = [
  [undefined, 'Jobs'],
  ['push', 'Push'],
  ['settings', 'Settings'],
] as const

export function QueueScreen({ name, tab }: { name: QueueName; tab: string | undefined }) {
  const path = queuePath(name)
  const samples = useQueueHistory(path)
  const { answer: queue, problem, reload } = usePolledResource<Queue>(path, POLL_INTERVAL_MS)
  const toggle = useAsyncAction(async () => {
    await sendJson('POST', `${path}/${queue!.paused ? 'resume' : 'pause'}`)
    reload()
  })
  return (
    <section class="screen">
      <header class="head">
        <h1>
          <a href={buildRouteLink(['queues'])}>Queues</a> {name.queue}
        </h1>
        <p class="muted wraps">
          Topic <a href={buildRouteLink(['topics', name.topic])}>{name.topic}</a>
        </p>
        {queue !== null && isAllowedOnTopic('alter', name.topic) && (
          <button type="button" class={queue.paused ? 'primary' : undefined} onClick={toggle.run}>
            {queue.paused ? 'Resume' : 'Pause'}
          </button>
        )}
      </header>
      <Tabs
        label="Queue sections"
        tabs={TABS.map(([one, title]) => ({ title, link: linkToQueue(name, one), isCurrent: one === tab }))}
      />
      <ErrorNotice error={problem ?? toggle.error} onRetry={reload} />
      {queue === null ? (
        problem === null && <LoadingIndicator />
      ) : tab === 'settings' ? (
        <QueueSettingsTab queue={queue} onChange={reload} />
      ) : tab === 'push' ? (
        <PushTab queue={queue} onChange={reload} />
      ) : (
        <>
          {!currentRoute.value.query.has('at') && <QueueSummary queue={queue} samples={samples} />}
          <QueueRecords queue={queue} onChange={reload} />
        </>
      )}
    </section>
  )
}

function QueueSummary({ queue, samples }: { queue: Queue; samples: readonly QueueSample[] }) {
  return (
    <>
      {listWarnings(queue).map((warning) => (
        <p key={warning} class="notice warn">
          {warning}
        </p>
      ))}
      <div class="figures">
        <LabeledValue name="State" value={<QueueStateLabel queue={queue} />} />
        <LabeledValue name="Backlog" value={formatBacklog(queue)} />
        <LabeledValue name="Completed" value={formatCount(queue.completed)} />
        <LabeledValue name="Failed attempts" value={formatCount(queue.failed)} />
        <LabeledValue
          name="Oldest job"
          value={queue.oldestAt === null ? 'none' : <RelativeTime at={queue.oldestAt} />}
        />
      </div>
      <div class="charts">
        <TimeSeriesChart
          title="Completed per second"
          names={['']}
          unit="count"
          lines={buildRateSeries(samples, 'completed')}
        />
        <TimeSeriesChart
          title="Failures per second"
          names={['']}
          unit="count"
          lines={buildRateSeries(samples, 'failed')}
        />
      </div>
    </>
  )
}

function listWarnings({ paused, lost, partitions }: Queue): string[] {
  const fullCount = partitions.filter(({ isFull }) => isFull).length
  return [
    paused && 'The queue is paused. It accepts new jobs, but delivers none until you resume it.',
    fullCount > 0 &&
      `The queue cannot deliver new jobs from ${formatCountWithNoun(fullCount, 'partition')}, because too many ` +
        'records are unacknowledged or dead. Retry or discard the dead records.',
    lost > 0 &&
      `Retention or a trim request deleted up to ${formatCountWithNoun(lost, 'record')} that the queue had not processed.`,
  ].filter((warning) => warning !== false)
}
