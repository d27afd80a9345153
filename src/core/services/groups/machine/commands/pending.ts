// Transactional offsets, which stay pending until their transaction is settled. A partition has at most one pending
// offset, so the order in which transactions settle does not matter. While an offset is pending, no consumer outside
// the transaction receives a position for the partition.

import { isBugInjected, limits, lossEpochField } from '../../../../foundation/base/index.ts'
import type { ConsumerGroupState, GroupMemberState } from '../state/group.ts'
import type { GroupRecord, CommittedOffsetRecord, PendingOffsetRecord } from '../state/records.ts'
import type {
  GroupRefusal,
  GroupTransaction,
  ResolvePendingOffsetsCommand,
  PartitionWithPendingOffset,
} from '../commands.ts'
import type { GroupDecision, GroupDecisionContext } from './decision.ts'
import { rewound } from './rewinding.ts'

type TransactionName = Pick<GroupTransaction, 'producerId' | 'producerEpoch'>

/**
 * How long a group remembers that a transaction was settled, so that it can reject offsets that arrive late. This is
 * much longer than the timeout of a peer connection.
 */
const SETTLED_RETENTION_MS = 15 * 60_000

const encoder = new TextEncoder()

/** Whether the pending offset belongs to the given transaction. */
export function isPendingInTransaction(
  { transaction }: PendingOffsetRecord,
  name: TransactionName | undefined,
): boolean {
  return transaction.producerId === name?.producerId && transaction.producerEpoch === name.producerEpoch
}

/** Builds the error for an operation that is blocked by a pending offset. */
export function offsetsPendingRefusal({ group, topicId, partition, transaction }: PendingOffsetRecord): GroupRefusal {
  return { kind: 'offsets-pending', group, topicId, partition, transaction }
}

/**
 * Returns an error if the group has already settled this transaction or a later transaction with the same producer id.
 * Otherwise returns null.
 */
export function rejectIfTransactionEnded(
  { name: group, settled }: ConsumerGroupState,
  { producerId, producerEpoch }: GroupTransaction,
): GroupRefusal | null {
  const isSettled = (settled.get(producerId)?.producerEpoch ?? -1) >= producerEpoch
  return isSettled ? { kind: 'offsets-settled', group, producerId, producerEpoch } : null
}

/** Converts validated commits to pending offsets of a transaction. Returns an error if a limit would be exceeded. */
export function buildPendingOffsets(
  transaction: GroupTransaction,
  group: ConsumerGroupState,
  member: GroupMemberState | null,
  commits: readonly CommittedOffsetRecord[],
): PendingOffsetRecord[] | GroupRefusal {
  const records: PendingOffsetRecord[] = []
  for (const { committedAt: heldAt, ...offset } of commits) {
    // Ignore late retries. Pending offsets only move forward within a transaction.
    if ((group.pending.get(offset.topicId, offset.partition)?.nextOffset ?? -1) >= offset.nextOffset) continue
    const since = member?.ownedPartitions.since(offset.topicId, offset.partition) ?? null
    records.push({ ...offset, kind: 'pending', heldAt, since, transaction })
  }
  return validatePendingLimits(transaction, group, records) ?? records
}

/** Returns an error if the group cannot hold these further offsets of the transaction. Otherwise returns null. */
export function validatePendingLimits(
  transaction: GroupTransaction,
  group: ConsumerGroupState,
  records: readonly PendingOffsetRecord[],
): GroupRefusal | null {
  const replaced = new Set(records.map(({ topicId, partition }) => `${topicId}/${partition}`))
  const all = [...records]
  let others = 0
  for (const pending of group.pending.all()) {
    if (!isPendingInTransaction(pending, transaction)) others++
    else if (!replaced.has(`${pending.topicId}/${pending.partition}`)) all.push(pending)
  }
  const error = checkTransactionLimits(all)
  if (error !== null) return error
  if (others + all.length <= limits.PENDING_OFFSETS_MAX) return null
  return { kind: 'too-many-offsets', given: others + all.length, offsetsMax: limits.PENDING_OFFSETS_MAX }
}

/** Returns an error if the offsets are too many or too large to settle in one decision. Otherwise returns null. */
function checkTransactionLimits(offsets: readonly PendingOffsetRecord[]): GroupRefusal | null {
  if (offsets.length > limits.TRANSACTION_OFFSETS_MAX) {
    return { kind: 'too-many-offsets', given: offsets.length, offsetsMax: limits.TRANSACTION_OFFSETS_MAX }
  }
  let bytes = 0
  for (const { metadata } of offsets) if (metadata !== null) bytes += encoder.encode(JSON.stringify(metadata)).length
  if (bytes <= limits.COMMIT_METADATA_BYTES_TOTAL_MAX) return null
  return { kind: 'metadata-too-large', bytes, bytesMax: limits.COMMIT_METADATA_BYTES_TOTAL_MAX }
}

/**
 * Commits or discards a transaction's pending offsets, regardless of which members now own the partitions. The
 * transaction is recorded as settled even if it has no pending offsets. Otherwise, offsets that are still in flight
 * would stay pending forever.
 */
export function decideResolvePendingOffsets(
  group: ConsumerGroupState,
  command: ResolvePendingOffsetsCommand,
  now: number,
  { topics }: GroupDecisionContext,
): GroupDecision {
  const { producerId, producerEpoch } = command
  const isCommitted = command.isCommitted || (NARU_INJECT_BUGS && isBugInjected('offsets-applied-on-abort'))
  const isLate = (group.settled.get(producerId)?.producerEpoch ?? -1) >= producerEpoch
  const records: GroupRecord[] = isLate
    ? []
    : [
        ...expireSettled(group, producerId, now),
        { kind: 'settled', group: group.name, producerId, producerEpoch, settledAt: now },
      ]
  for (const pending of group.pending.all()) {
    if (!isPendingInTransaction(pending, command)) continue
    const {
      topicId,
      partition,
      nextOffset,
      leaderEpoch,
      lossEpoch = 0,
      kafkaEpoch,
      metadata,
    } = rewound(pending, topics)
    const key = { group: group.name, topicId, partition }
    records.push({ kind: 'pending-removed', ...key })
    const offset = {
      nextOffset,
      leaderEpoch,
      ...lossEpochField(lossEpoch),
      ...(kafkaEpoch !== undefined && { kafkaEpoch }),
      metadata,
    }
    if (isCommitted) records.push({ kind: 'offset', ...key, ...offset, committedAt: now })
  }
  return { records, reply: { kind: 'settled' } }
}

/**
 * Returns tombstones for up to two of the group's oldest settled transactions. A transaction is removed if it has
 * expired or if the group stores too many. Each decision adds at most one settled transaction, so removing two keeps
 * the total bounded.
 */
function expireSettled({ name: group, settled }: ConsumerGroupState, but: number, now: number): GroupRecord[] {
  const records: GroupRecord[] = []
  for (const { producerId, settledAt } of settled.values()) {
    const isOver = now - settledAt > SETTLED_RETENTION_MS || settled.size >= limits.SETTLED_TRANSACTIONS_MAX
    if (!isOver || records.length === 2) break
    if (producerId !== but) records.push({ kind: 'settled-removed', group, producerId })
  }
  return records
}

/**
 * Describes a partition that has a pending transactional offset. A member that polls outside that transaction receives
 * no position for the partition until the transaction is settled.
 */
export function describePartitionWithPendingOffset(
  pending: PendingOffsetRecord,
  { ownedPartitions }: GroupMemberState,
): PartitionWithPendingOffset {
  const { topicId, partition, transaction, since } = pending
  return {
    topicId,
    partition,
    transaction,
    isOwn: since !== null && ownedPartitions.since(topicId, partition) === since,
  }
}
