// The screen that lists all consumer groups and their lag.

import type { GroupList } from '../../../../../openapi/client/types.gen.ts'
import { absolute, path } from '../api/address.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { LongList } from '../parts/long-list.tsx'
import { Empty } from '../parts/notice.tsx'
import { linkTo } from '../place.ts'
import { groupColumns } from './group-columns.tsx'

export function GroupsScreen() {
  return (
    <LongList
      title="Consumer groups"
      path="v1/groups"
      rowsOf={({ groups }: GroupList) => groups}
      columns={groupColumns(['lag', 'age', 'members', 'state'])}
      nameOf={({ group }) => group}
      linkOf={({ group }) => linkTo(['groups', group])}
      empty={<NoGroups />}
    />
  )
}

function NoGroups() {
  const member = absolute(path`v1/groups/billing/members/worker-1`)
  return (
    <Empty title="No consumer groups yet">
      <p>
        A consumer group divides the partitions of its topics among its members and stores their committed offsets. A
        group is created when its first member joins:
      </p>
      <CodeLine text={`curl -X PUT --json '{"topics":["orders"]}' ${member}`} label="Join a group with curl" />
    </Empty>
  )
}
