// Offsets that are pending in a transaction: held for it, and settled when it is decided. A partition has one of them at most, so the order
// in which transactions are settled does not matter, and while it has one nobody is told another place to read on from.

import { limits } from '../../../base/index.ts'
import type { Group, Member } from '../state/group.ts'
import type { GroupRecord, OffsetCommitted, OffsetPending } from '../state/records.ts'
import type { GroupRefusal, GroupTransaction, Settle, UndecidedPlace } from '../commands.ts'
import type { GroupContext, GroupDecision } from './decision.ts'

type TransactionName = Pick<GroupTransaction, 'producerId' | 'producerEpoch'>

/** How late offsets may come after their transaction was settled: the link that carries them breaks long before. */
const SETTLED_KEPT_MS = 15 * 60_000

const encoder = new TextEncoder()

/** Whether the offset is pending in this very transaction. */
export function isIn({ transaction }: OffsetPending, name: TransactionName | undefined): boolean {
  return transaction.producerId === name?.producerId && transaction.producerEpoch === name.producerEpoch
}

/** What is refused while an offset is pending. */
export function offsetsPending({ group, topicId, partition, transaction }: OffsetPending): GroupRefusal {
  return { kind: 'offsets-pending', group, topicId, partition, transaction }
}

/** Why a transaction may have nothing more pending in the group: it is settled, or a later one of its producer id is. Null: it may. */
export function settledFault(
  { name: group, settled }: Group,
  { producerId, producerEpoch }: GroupTransaction,
): GroupRefusal | null {
  const isSettled = (settled.get(producerId)?.producerEpoch ?? -1) >= producerEpoch
  return isSettled ? { kind: 'offsets-settled', group, producerId, producerEpoch } : null
}

/** The records that hold checked offsets for a transaction instead of committing them. */
export function heldFor(
  transaction: GroupTransaction,
  group: Group,
  member: Member | null,
  commits: readonly OffsetCommitted[],
): OffsetPending[] | GroupRefusal {
  const records: OffsetPending[] = []
  for (const { committedAt: heldAt, ...offset } of commits) {
    // A late repeat names what was held before. A transaction goes forward, or is aborted.
    if ((group.pending.get(offset.topicId, offset.partition)?.nextOffset ?? -1) >= offset.nextOffset) continue
    const since = member?.held.since(offset.topicId, offset.partition) ?? null
    records.push({ ...offset, kind: 'pending', heldAt, since, transaction })
  }
  const replaced = new Set(records.map(({ topicId, partition }) => `${topicId}/${partition}`))
  const all = [...records]
  let others = 0
  for (const pending of group.pending.all()) {
    if (!isIn(pending, transaction)) others++
    else if (!replaced.has(`${pending.topicId}/${pending.partition}`)) all.push(pending)
  }
  const fault = excessOf(all)
  if (fault !== null) return fault
  if (others + all.length <= limits.PENDING_OFFSETS_MAX) return records
  return { kind: 'too-many-offsets', given: others + all.length, offsetsMax: limits.PENDING_OFFSETS_MAX }
}

/** Why a transaction may not have all of these pending: settling them is one decision. Null: it may. */
function excessOf(offsets: readonly OffsetPending[]): GroupRefusal | null {
  if (offsets.length > limits.TRANSACTION_OFFSETS_MAX) {
    return { kind: 'too-many-offsets', given: offsets.length, offsetsMax: limits.TRANSACTION_OFFSETS_MAX }
  }
  let bytes = 0
  for (const { metadata } of offsets) if (metadata !== null) bytes += encoder.encode(JSON.stringify(metadata)).length
  if (bytes <= limits.COMMIT_METADATA_BYTES_TOTAL_MAX) return null
  return { kind: 'metadata-too-large', bytes, bytesMax: limits.COMMIT_METADATA_BYTES_TOTAL_MAX }
}

/**
 * Who has the partitions by now does not matter: the transaction has decided for the group. That it is settled is remembered, also where it
 * has nothing pending, because offsets that are still on their way would otherwise be pending for good.
 */
export function decideSettle(group: Group, command: Settle, now: number, { mistake }: GroupContext): GroupDecision {
  const { producerId, producerEpoch } = command
  const isCommitted = command.isCommitted || (NARU_PLANTS && mistake === 'offsets-applied-on-abort')
  const isLate = (group.settled.get(producerId)?.producerEpoch ?? -1) >= producerEpoch
  const records: GroupRecord[] = isLate
    ? []
    : [
        ...forgotten(group, producerId, now),
        { kind: 'settled', group: group.name, producerId, producerEpoch, settledAt: now },
      ]
  for (const pending of group.pending.all()) {
    if (!isIn(pending, command)) continue
    const { topicId, partition, nextOffset, leaderEpoch, metadata } = pending
    const place = { group: group.name, topicId, partition }
    records.push({ kind: 'pending-removed', ...place })
    if (isCommitted) records.push({ kind: 'offset', ...place, nextOffset, leaderEpoch, metadata, committedAt: now })
  }
  return { records, reply: { kind: 'settled' } }
}

/** Two of the oldest at most: each decision adds one, so that keeps them in bounds. */
function forgotten({ name: group, settled }: Group, but: number, now: number): GroupRecord[] {
  const records: GroupRecord[] = []
  for (const { producerId, settledAt } of settled.values()) {
    const isOver = now - settledAt > SETTLED_KEPT_MS || settled.size >= limits.SETTLED_TRANSACTIONS_MAX
    if (!isOver || records.length === 2) break
    if (producerId !== but) records.push({ kind: 'settled-removed', group, producerId })
  }
  return records
}

/** A partition whose place is not known to a member that polls outside of the transaction. */
export function undecidedPlace(pending: OffsetPending, { held }: Member): UndecidedPlace {
  const { topicId, partition, transaction, since } = pending
  return { topicId, partition, transaction, isOwn: since !== null && held.since(topicId, partition) === since }
}
