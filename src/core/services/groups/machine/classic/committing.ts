// Decides the offset commits of Kafka clients, for both group protocols and for transactions.

import { isBugInjected } from '../../../../foundation/base/index.ts'
import type { ClassicCommitCommand, ClassicRefusal } from '../classic-commands.ts'
import type { GroupRefusal } from '../commands.ts'
import {
  type GroupDecision,
  type GroupDecisionContext,
  isOwnedByOtherPrincipal,
  newGroupRecord,
  rejectGroupCommand,
} from '../commands/decision.ts'
import { validateConsumerCommit } from './consumer-protocol.ts'
import {
  isPendingInTransaction,
  offsetsPendingRefusal,
  rejectIfTransactionEnded,
  validatePendingLimits,
} from '../commands/pending.ts'
import { inCurrentLog } from '../commands/rewinding.ts'
import type { ConsumerGroupState } from '../state/group.ts'
import type { GroupRecord } from '../state/records.ts'
import { renewClassicSession } from '../state/timers.ts'
import { classicRefusal, findSender } from './senders.ts'

export function decideKafkaCommit(
  group: ConsumerGroupState,
  commit: ClassicCommitCommand,
  now: number,
  { topics }: GroupDecisionContext,
): GroupDecision {
  const { transaction } = commit
  const refusal = validateSender(group, commit) ?? (transaction && rejectIfTransactionEnded(group, transaction))
  if (refusal) return { records: [], reply: refusal }
  const records: GroupRecord[] = group.record === null ? [{ ...newGroupRecord(group.name, now), begunAt: now }] : []
  for (const { topicId, partition, nextOffset, leaderEpoch, metadata } of commit.offsets) {
    const pending = group.pending.get(topicId, partition)
    if (pending !== null && !isPendingInTransaction(pending, transaction))
      return rejectGroupCommand(offsetsPendingRefusal(pending))
    const key = { group: group.name, topicId, partition }
    const echoed = { metadata, ...(leaderEpoch !== null && { kafkaEpoch: leaderEpoch }) }
    const offset = inCurrentLog({ ...key, nextOffset, leaderEpoch: null, ...echoed }, topics)
    if (transaction !== undefined) records.push({ kind: 'pending', ...offset, heldAt: now, since: null, transaction })
    else if (nextOffset < 0) records.push({ kind: 'offset-removed', ...key })
    else records.push({ kind: 'offset', ...offset, committedAt: now })
  }
  const held = records.filter((record) => record.kind === 'pending')
  const excess = transaction && validatePendingLimits(transaction, group, held)
  if (excess) return rejectGroupCommand(excess)
  const sender = group.classicMembers.get(commit.member)
  return { records, reply: { kind: 'committed' }, timers: sender === undefined ? [] : [renewClassicSession(sender)] }
}

function validateSender(group: ConsumerGroupState, commit: ClassicCommitCommand): ClassicRefusal | GroupRefusal | null {
  const { generation, member, instance, transaction } = commit
  if (NARU_INJECT_BUGS && isBugInjected('commit-without-fencing')) return null
  // Older transactional producers do not name their consumer. Their transactional id fences them instead.
  const isAnonymous = transaction !== undefined && member === '' && instance === null
  if (generation < 0 && group.memberCount === 0) return null
  if (generation < 0 && isAnonymous) {
    const members = [...group.classicMembers.values(), ...group.members.values().map(({ record }) => record)]
    const isAllowed = commit.mayAlter === true || members.some((one) => !isOwnedByOtherPrincipal(one, commit))
    return isAllowed ? null : { kind: 'foreign-member', group: group.name, member: members[0].member }
  }
  if (group.members.size > 0) return validateConsumerCommit(group, commit)
  const sender = findSender(group, commit, generation)
  if (sender.kind !== 'classic-member') return sender
  // The member does not know its new partitions yet. While others are joining, it still commits for its old ones.
  return transaction === undefined && group.record?.classic?.phase === 'syncing' ? classicRefusal('rebalancing') : null
}
