// Lists who uses a topic, above the settings that can affect them.

import { Fragment } from 'preact'
import type { TopicUse, TopicUses } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { apiPath } from '../api/urls.ts'
import { formatCount } from '../parts/format.ts'
import { linkToQueue } from '../queues/queue-paths.ts'
import { buildRouteLink } from '../router.ts'

/** The interval is long, because every broker takes part in the response. */
const POLL_INTERVAL_MS = 60_000
const SHOWN_USES_MAX = 30
const LABELS: Partial<Record<TopicUse['kind'], string>> = {
  kafka: 'Kafka producers',
  sqs: 'SQS clients',
  keys: 'the key index',
  archive: 'the archive',
  delayed: 'delayed records',
  'former-queue': 'a deleted or changed queue',
  'dead-letters': 'dead letters of queue',
  results: 'results of queue',
  progress: 'progress of queue',
  retries: 'retries of group',
}

export function TopicUseList({ topic }: { topic: string }) {
  const usage = usePolledResource<TopicUses>(apiPath`v1/topics/${topic}/uses`, POLL_INTERVAL_MS).answer
  const uses = usage?.uses.filter(({ kind }) => kind !== 'records') ?? []
  if (uses.length === 0) return null
  return (
    <div class="notice">
      <p>
        <strong>Used by</strong>{' '}
        {uses.slice(0, SHOWN_USES_MAX).map((use, i) => (
          <Fragment key={i}>
            {i > 0 && ', '}
            {LABELS[use.kind] ?? use.kind}
            {use.name !== undefined && (
              <>
                {' '}
                <a href={linkTo(topic, use, use.name)}>{use.name}</a>
                {(use.count ?? 0) > 0 && ` (up to ${formatCount(use.count!)} unfinished)`}
              </>
            )}
          </Fragment>
        ))}
        {uses.length > SHOWN_USES_MAX && ` and ${uses.length - SHOWN_USES_MAX} more`}.
        {usage?.isComplete === false && ' A broker has not reported its uses.'}
      </p>
    </div>
  )
}

function linkTo(topic: string, use: TopicUse, name: string): string {
  if (use.kind === 'group' || use.kind === 'retries') return buildRouteLink(['groups', name])
  if (use.kind === 'schedule') return buildRouteLink(['schedules'])
  if (use.kind === 'webhook') return buildRouteLink(['topics', topic, 'webhooks'])
  return linkToQueue({ topic: use.topic ?? topic, queue: name })
}
