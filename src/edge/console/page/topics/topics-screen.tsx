// The screen that lists all topics with their size and throughput.

import type { TopicList } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnSomeTopic } from '../api/access.ts'
import { PagedList } from '../parts/paged-list.tsx'
import { replaceRouteQuery, buildRouteLink, linkWithQuery, currentRoute } from '../router.ts'
import { CreateTopicDialog } from './create-topic.tsx'
import { DeleteTopicsButton } from './delete-topics.tsx'
import { GettingStarted } from './getting-started.tsx'
import { groupQueueTopics, topicColumns } from './topic-columns.tsx'

export function TopicsScreen() {
  const isGrouped = ['q', 'sort'].every((name) => !currentRoute.value.query.get(name))
  return (
    <>
      <PagedList
        title="Topics"
        what="topics"
        rowsOf={({ topics }: TopicList) => (isGrouped ? groupQueueTopics(topics) : topics)}
        columns={topicColumns(['partitions', 'records', 'bytes', 'in', 'out', 'last', 'health'])}
        nameOf={({ topic }) => topic}
        linkOf={({ topic }) => buildRouteLink(['topics', topic])}
        empty={<GettingStarted />}
        withFound={(found, reload) => <DeleteTopicsButton found={found} onChange={reload} />}
      >
        {isAllowedOnSomeTopic('create') && (
          <a class="button primary" href={linkWithQuery({ new: 1 })}>
            New topic
          </a>
        )}
      </PagedList>
      {currentRoute.value.query.has('new') && <CreateTopicDialog onClose={() => replaceRouteQuery({ new: null })} />}
    </>
  )
}
