// Counters for the group requests that this broker's coordinators have handled since it started.

import type { GroupCommand, GroupReply } from './machine/commands.ts'
import type { GroupsView } from './machine/view.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'

export class GroupMetrics {
  /** Number of requests that committed at least one offset. */
  commits = 0
  /** Number of requests rejected because the member has to rejoin. */
  fenced = 0
  /**
   * Number of new group epochs. A new epoch starts whenever partitions are reassigned after a membership or topic
   * change.
   */
  rebalances = 0

  recordReply(command: GroupCommand, { kind }: GroupReply | CoordinatorRefusal): void {
    if (kind === 'fenced' || kind === 'unknown-member') this.fenced++
    if (kind === 'claimed' || (kind === 'committed' && 'offsets' in command && command.offsets.length > 0))
      this.commits++
    else if (kind === 'polled' && 'commit' in command && command.commit.length > 0) this.commits++
  }

  recordViewChange(before: GroupsView | null, view: GroupsView): void {
    if (before === null) return
    for (const [name, group] of view.groups) {
      const known = before.groups.get(name)
      if (known !== group && known?.epoch !== group.epoch) this.rebalances++
    }
  }
}
