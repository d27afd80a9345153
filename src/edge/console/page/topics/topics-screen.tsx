// The screen that lists all topics with their size and throughput.

import type { TopicList } from '../../../../../openapi/client/types.gen.ts'
import { mayOnSomeTopic } from '../api/access.ts'
import { LongList } from '../parts/long-list.tsx'
import { amend, linkTo, linkWith, place } from '../place.ts'
import { CreateTopic } from './create-topic.tsx'
import { DeleteTopics } from './delete-topics.tsx'
import { FirstMinute } from './first-minute.tsx'
import { topicColumns } from './topic-columns.tsx'

export function TopicsScreen() {
  return (
    <>
      <LongList
        title="Topics"
        path="v1/topics"
        rowsOf={({ topics }: TopicList) => topics}
        columns={topicColumns(['partitions', 'records', 'bytes', 'in', 'out', 'last', 'health'])}
        nameOf={({ topic }) => topic}
        linkOf={({ topic }) => linkTo(['topics', topic])}
        empty={<FirstMinute />}
        withFound={(found, reload) => <DeleteTopics found={found} onChange={reload} />}
      >
        {mayOnSomeTopic('create') && (
          <a class="button primary" href={linkWith({ new: 1 })}>
            New topic
          </a>
        )}
      </LongList>
      {place.value.query.has('new') && <CreateTopic onClose={() => amend({ new: null })} />}
    </>
  )
}
