// Makes room for a new group on a broker that has reached its limit of groups.

import type { EventLogger } from '../../foundation/ports/index.ts'
import type { GroupCoordinator } from './group-coordinator.ts'

/** Deletes the group that has been idle the longest. Resolves to false if there is none, or if it cannot be deleted. */
export async function evictIdleGroup(coordinators: Iterable<GroupCoordinator>, events: EventLogger): Promise<boolean> {
  let oldest: { coordinator: GroupCoordinator; group: string; usedAt: number } | null = null
  for (const coordinator of coordinators) {
    for (const [group, usedAt] of coordinator.idleGroups())
      if (oldest === null || usedAt < oldest.usedAt) oldest = { coordinator, group, usedAt }
  }
  if (oldest === null) return false
  const { coordinator, group, usedAt } = oldest
  for (;;) {
    const { kind } = await coordinator.submit({ kind: 'delete-group', group, ifIdle: true })
    if (kind === 'deleted') events.warn('group-evicted', { group, usedAt })
    // A concurrent request may have evicted the same group.
    if (kind !== 'deleting') return kind === 'deleted' || kind === 'unknown-group'
  }
}
