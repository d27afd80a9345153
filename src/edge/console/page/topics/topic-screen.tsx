// The screen for one topic, with tabs for its records, partitions, queues, delayed records, settings and connection
// examples.

import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { mayOnTopic } from '../api/access.ts'
import { path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { counted } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { Tabs } from '../parts/tabs.tsx'
import { linkTo, linkWith } from '../place.ts'
import { Queues } from '../queues/queue-list.tsx'
import { QueueView } from '../queues/queue-view.tsx'
import { RecordsView } from '../records/records-view.tsx'
import { Connect } from './connect.tsx'
import { Partitions } from './partitions.tsx'
import { Scheduled } from './scheduled.tsx'
import { TopicSettings } from './topic-settings.tsx'

const PARTS = [
  ['records', 'Records'],
  ['partitions', 'Partitions'],
  ['queues', 'Queues'],
  ['scheduled', 'Scheduled'],
  ['settings', 'Settings'],
  ['connect', 'Connect'],
] as const

interface TopicScreenProps {
  readonly topic: string
  readonly part: string
  /** The item selected within the tab, such as a queue name. */
  readonly thing: string | undefined
}

export function TopicScreen({ topic, part, thing }: TopicScreenProps) {
  const { answer, problem, reload } = useAnswer<Topic>(path`v1/topics/${topic}`)
  return (
    <section class="screen">
      <header class="head">
        <h1>
          <a href={linkTo(['topics'])}>Topics</a> {topic}
        </h1>
        {answer !== null && <p class="muted">{summaryOf(answer)}</p>}
        {answer !== null && mayOnTopic('write', topic) && (
          <a
            class="button primary"
            href={part === 'records' ? linkWith({ publish: 1, at: null }) : linkTo(['topics', topic], { publish: 1 })}
          >
            Publish
          </a>
        )}
      </header>
      <Tabs
        label="Topic sections"
        tabs={PARTS.map(([name, title]) => ({
          title,
          link: linkTo(name === 'records' ? ['topics', topic] : ['topics', topic, name]),
          isCurrent: name === part,
        }))}
      />
      <Refusal error={problem} onRetry={reload} />
      {answer === null ? (
        problem === null && <Loading />
      ) : (
        <Part topic={answer} part={part} thing={thing} onChange={reload} />
      )}
    </section>
  )
}

function Part(props: Omit<TopicScreenProps, 'topic'> & { topic: Topic; onChange: () => void }) {
  const { topic, part, thing, onChange } = props
  switch (part) {
    case 'partitions':
      return <Partitions topic={topic} onChange={onChange} />
    case 'queues':
      return thing === undefined ? (
        <Queues topic={topic.topic} />
      ) : (
        <QueueView key={thing} topic={topic.topic} queue={thing} />
      )
    case 'scheduled':
      return <Scheduled topic={topic.topic} />
    case 'settings':
      return <TopicSettings topic={topic} onChange={onChange} />
    case 'connect':
      return <Connect topic={topic.topic} />
    default:
      return <RecordsView topic={topic} />
  }
}

function summaryOf({ partitions }: Topic): string {
  const records = partitions.reduce(
    (sum, { logStartOffset, highWatermark }) => sum + (highWatermark ?? 0) - (logStartOffset ?? 0),
    0,
  )
  return `${counted(records, 'record')} in ${counted(partitions.length, 'partition')}`
}
