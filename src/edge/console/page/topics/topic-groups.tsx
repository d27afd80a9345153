// The Groups tab of a topic, which lists the consumer groups that read the topic.

import type { GroupList } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { withQueryParams } from '../api/urls.ts'
import { groupColumns } from '../groups/group-columns.tsx'
import { HiddenByKey } from '../parts/hidden-by-key.tsx'
import { EmptyState, ErrorNotice, LoadingIndicator } from '../parts/notice.tsx'
import { DataTable } from '../parts/table.tsx'
import { buildRouteLink } from '../router.ts'

const ROWS_MAX = 500

export function TopicGroupsTab({ topic }: { topic: string }) {
  const { answer, problem, reload } = usePolledResource<GroupList>(
    withQueryParams('v1/groups', { topic, stats: 'true', limit: ROWS_MAX }),
  )
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  if (answer.groups.length === 0) {
    return (
      <HiddenByKey what="groups">
        <EmptyState title="No consumer groups read this topic">
          <p>
            The <a href={buildRouteLink(['topics', topic, 'connect'])}>Connect tab</a> shows how to join a group.
          </p>
        </EmptyState>
      </HiddenByKey>
    )
  }
  return (
    <DataTable
      label="Consumer groups"
      columns={groupColumns(['lag', 'age', 'members', 'state'])}
      rows={answer.groups}
      keyOf={({ group }) => group}
      linkOf={({ group }) => buildRouteLink(['groups', group])}
      fills
      foot={
        <p class="foot">
          The lag shown is the total for all topics that the group reads.
          {answer.after !== null && ` Showing the first ${ROWS_MAX} groups.`}
        </p>
      }
    />
  )
}
