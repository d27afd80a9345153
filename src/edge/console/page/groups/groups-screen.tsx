// The screen that lists all consumer groups and their lag.

import type { GroupList } from '../../../../../openapi/client/types.gen.ts'
import { toAbsoluteUrl, apiPath } from '../api/urls.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { PagedList } from '../parts/paged-list.tsx'
import { EmptyState } from '../parts/notice.tsx'
import { buildRouteLink } from '../router.ts'
import { groupColumns } from './group-columns.tsx'

export function GroupsScreen() {
  return (
    <PagedList
      title="Consumer groups"
      what="groups"
      rowsOf={({ groups }: GroupList) => groups}
      columns={groupColumns(['lag', 'age', 'members', 'state'])}
      nameOf={({ group }) => group}
      linkOf={({ group }) => buildRouteLink(['groups', group])}
      empty={<NoGroups />}
    />
  )
}

function NoGroups() {
  const member = toAbsoluteUrl(apiPath`v1/groups/billing/members/worker-1`)
  return (
    <EmptyState title="No consumer groups yet">
      <p>
        A consumer group divides the partitions of its topics among its members and stores their committed offsets. A
        group is created when its first member joins:
      </p>
      <CodeSnippet text={`curl -X PUT --json '{"topics":["orders"]}' ${member}`} label="Join a group with curl" />
    </EmptyState>
  )
}
