// Identifies the classic member that has sent a command.

import type { ClassicRefusal, ClassicSender } from '../classic-commands.ts'
import type { GroupRefusal } from '../commands.ts'
import { type GroupDecision, isOwnedByOtherPrincipal } from '../commands/decision.ts'
import type { ClassicMemberRecord } from '../state/classic-records.ts'
import type { ConsumerGroupState } from '../state/group.ts'

export function classicRefusal(reason: ClassicRefusal['reason']): ClassicRefusal {
  return { kind: 'classic-refused', reason }
}

export function refuse(reason: ClassicRefusal['reason']): GroupDecision {
  return { records: [], reply: classicRefusal(reason) }
}

export function findInstance(group: ConsumerGroupState, instance: string | null): ClassicMemberRecord | undefined {
  return instance === null ? undefined : group.classicMembers.values().find((one) => one.instance === instance)
}

/** Returns the sender's record, or the reason why it may not act. A null generation is not validated. */
export function findSender(
  group: ConsumerGroupState,
  sender: ClassicSender,
  generation: number | null,
): ClassicMemberRecord | ClassicRefusal | GroupRefusal {
  const known = group.classicMembers.get(sender.member)
  if (known === undefined || (sender.instance !== null && sender.instance !== known.instance))
    return classicRefusal(findInstance(group, sender.instance) === undefined ? 'unknown-member' : 'instance-replaced')
  if (isOwnedByOtherPrincipal(known, sender)) return { kind: 'foreign-member', group: group.name, member: known.member }
  const isCurrent = generation === null || generation === group.record?.classic?.generation
  return isCurrent ? known : classicRefusal('other-generation')
}
