// What members have asked of the groups of this broker since it started, counted where it is answered.

import type { GroupCommand, GroupReply } from './machine/commands.ts'
import type { GroupsView } from './machine/view.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'

export class GroupTraffic {
  /** Requests that committed at least one offset. */
  commits = 0
  /** Requests of members that were told to join again. */
  fenced = 0
  /** New epochs: members came or went, or topics changed, and the partitions were divided anew. */
  rebalances = 0

  answered(command: GroupCommand, { kind }: GroupReply | CoordinatorRefusal): void {
    if (kind === 'fenced' || kind === 'unknown-member') this.fenced++
    if (kind === 'claimed' || (kind === 'committed' && 'offsets' in command && command.offsets.length > 0))
      this.commits++
    else if (kind === 'polled' && 'commit' in command && command.commit.length > 0) this.commits++
  }

  changed(before: GroupsView | null, view: GroupsView): void {
    if (before === null) return
    for (const [name, group] of view.groups) {
      const known = before.groups.get(name)
      if (known !== group && known?.epoch !== group.epoch) this.rebalances++
    }
  }
}
