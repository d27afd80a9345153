// The top-level views, which are reachable from the sidebar, the search palette and `g` shortcuts.

import { isAllowedOnCluster } from '../api/access.ts'
import type { IconName } from '../parts/icon.tsx'

export interface NavigationItem {
  /** The view's path segment in the URL. */
  readonly name: string
  readonly title: string
  readonly icon: IconName
  /** The key that opens the view when pressed after `g`. */
  readonly key: string
  /** Returns true if the user is allowed to see the view. If omitted, the view is always visible. */
  readonly isVisible?: () => boolean
}

const mayMonitor = (): boolean => isAllowedOnCluster('monitor')

const VIEWS: readonly NavigationItem[] = [
  { name: '', title: 'Overview', icon: 'overview', key: 'o' },
  { name: 'topics', title: 'Topics', icon: 'topics', key: 't' },
  { name: 'queues', title: 'Queues', icon: 'queues', key: 'q' },
  { name: 'groups', title: 'Groups', icon: 'groups', key: 'g' },
  { name: 'schedules', title: 'Schedules', icon: 'schedules', key: 's' },
  { name: 'transactions', title: 'Transactions', icon: 'transactions', key: 'x', isVisible: mayMonitor },
  { name: 'cluster', title: 'Cluster', icon: 'cluster', key: 'c', isVisible: mayMonitor },
  { name: 'access', title: 'Access', icon: 'access', key: 'a', isVisible: () => isAllowedOnCluster('access') },
]

export function visibleNavigationItems(): readonly NavigationItem[] {
  return VIEWS.filter(({ isVisible }) => isVisible?.() ?? true)
}
