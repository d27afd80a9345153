// Tracks the partitions and groups that participate in a transaction. Each is added to the transaction's record before
// it receives any data.

import { limits, type TransactionRefusal } from '../../../foundation/base/index.ts'
import type { TransactionPartition } from './commands.ts'
import type { TopicPartitions, TransactionStateRecord } from './records.ts'

/**
 * Adds the participants to the transaction and returns the result. Returns the same object if the transaction already
 * has all of them. Returns an error if a limit is exceeded.
 */
export function addTransactionParticipants(
  transaction: TransactionStateRecord,
  partitions: readonly TransactionPartition[],
  groups: readonly string[],
): TransactionStateRecord | Extract<TransactionRefusal, { kind: 'transaction-too-large' }> {
  const missing = partitions.filter((one) => !includesPartition(transaction, one))
  const missingGroups = groups.filter((group) => !transaction.groups.includes(group))
  if (missing.length === 0 && missingGroups.length === 0) return transaction
  const joined = withPartitions(transaction.partitions, missing)
  const partitionsMax = limits.TRANSACTION_PARTITIONS_MAX
  if (joined.reduce((sum, { partitions: list }) => sum + list.length, 0) > partitionsMax) {
    return { kind: 'transaction-too-large', what: 'partitions', max: partitionsMax }
  }
  const groupsMax = limits.TRANSACTION_GROUPS_MAX
  const allGroups = [...new Set([...transaction.groups, ...missingGroups])]
  if (allGroups.length > groupsMax) return { kind: 'transaction-too-large', what: 'groups', max: groupsMax }
  return { ...transaction, partitions: joined, groups: allGroups }
}

export function includesPartition(
  { partitions }: Pick<TransactionStateRecord, 'partitions'>,
  { topicId, partition }: TransactionPartition,
): boolean {
  return partitions.some((topic) => topic.topicId === topicId && topic.partitions.includes(partition))
}

function withPartitions(before: readonly TopicPartitions[], more: readonly TransactionPartition[]): TopicPartitions[] {
  const topics = new Map(before.map(({ topicId, partitions }) => [topicId, new Set(partitions)]))
  for (const { topicId, partition } of more) {
    const known = topics.get(topicId)
    if (known === undefined) topics.set(topicId, new Set([partition]))
    else known.add(partition)
  }
  return Array.from(topics, ([topicId, partitions]) => ({ topicId, partitions: [...partitions] }))
}
