// Says that a list omits what the user's key may not see, so that a short or empty list is not taken for the whole truth.

import type { ComponentChildren } from 'preact'
import { currentUser } from '../api/access.ts'

/** For each kind of list, the patterns of a grant that select its entries, and the action that shows them. */
const LISTS = {
  topics: { noun: 'topics', patterns: 'topics', action: 'describe' },
  queues: { noun: 'queues', patterns: 'topics', action: 'read' },
  schedules: { noun: 'schedules', patterns: 'topics', action: 'read' },
  groups: { noun: 'consumer groups', patterns: 'groups', action: 'describe' },
} as const

export type RestrictedList = keyof typeof LISTS

/** Shows `children` only if the key sees everything. */
export function HiddenByKey({ what, children }: { what: RestrictedList; children?: ComponentChildren }) {
  const { noun, patterns, action } = LISTS[what]
  const user = currentUser.value
  // Every action includes `describe`.
  const visible = user?.grants.flatMap((grant) =>
    action === 'describe' || grant.actions.includes(action) ? (grant[patterns] ?? []) : [],
  )
  if (visible === undefined || user?.access === 'open' || visible.includes('*')) return <>{children}</>
  const owner = what === patterns ? '' : 'of the topics '
  return (
    <p class="muted">
      {visible.length === 0
        ? `Your key may not see any ${noun}. That needs ${action} on ${patterns}, which the viewer role has.`
        : `Your key sees only the ${noun} ${owner}that match ${[...new Set(visible)].join(', ')}.`}
    </p>
  )
}
