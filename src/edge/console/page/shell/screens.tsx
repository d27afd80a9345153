// Maps the path segments of a route to the screen that it displays.

import type { ComponentChildren } from 'preact'
import { AccessScreen } from '../access/access-screen.tsx'
import { BrokerScreen } from '../cluster/broker-screen.tsx'
import { ClusterScreen } from '../cluster/cluster-screen.tsx'
import { GroupScreen } from '../groups/group-screen.tsx'
import { GroupsScreen } from '../groups/groups-screen.tsx'
import { OverviewScreen } from '../overview/overview-screen.tsx'
import { EmptyState } from '../parts/notice.tsx'
import { QueuesScreen } from '../queues/queue-list.tsx'
import type { QueueName } from '../queues/queue-paths.ts'
import { formatQueueName } from '../queues/queue-paths.ts'
import { QueueScreen } from '../queues/queue-screen.tsx'
import { SchedulesScreen } from '../schedules/schedules-screen.tsx'
import { TopicScreen } from '../topics/topic-screen.tsx'
import { TopicsScreen } from '../topics/topics-screen.tsx'
import { TransactionsScreen } from '../transactions/transactions-screen.tsx'

interface Screen {
  /** The title of the browser window. */
  readonly title: string
  readonly view: ComponentChildren
  /** The navigation item to highlight. Defaults to the first path segment. */
  readonly section?: string
}

export function resolveScreen([kind = '', name, part, selectedItem]: readonly string[]): Screen {
  switch (kind) {
    case '':
      return { title: '', view: <OverviewScreen /> }
    case 'topics':
      if (part === 'queues' && selectedItem !== undefined) return queueScreen({ topic: name, queue: selectedItem })
      return name === undefined
        ? { title: 'Topics', view: <TopicsScreen /> }
        : {
            title: name,
            view: <TopicScreen key={name} topic={name} part={part ?? 'records'} />,
          }
    case 'queues':
      return part === undefined
        ? { title: 'Queues', view: <QueuesScreen /> }
        : queueScreen({ topic: name, queue: part }, selectedItem)
    case 'groups':
      return name === undefined
        ? { title: 'Consumer groups', view: <GroupsScreen /> }
        : { title: name, view: <GroupScreen key={name} group={name} /> }
    case 'schedules':
      return { title: 'Schedules', view: <SchedulesScreen /> }
    case 'transactions':
      return { title: 'Transactions', view: <TransactionsScreen /> }
    case 'cluster':
      return /^\d+$/.test(name ?? '')
        ? { title: `Broker ${name}`, view: <BrokerScreen key={name} broker={Number(name)} /> }
        : { title: 'Cluster', view: <ClusterScreen part={name} /> }
    case 'access':
      return { title: 'Access', view: <AccessScreen /> }
    default:
      return { title: 'Not found', view: <EmptyState title="Page not found" /> }
  }
}

function queueScreen(name: QueueName, tab?: string): Screen {
  const title = formatQueueName(name)
  return { title, section: 'queues', view: <QueueScreen key={title} name={name} tab={tab} /> }
}
