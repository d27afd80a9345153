// Leases records to a receiver, first redeliveries and then the next records of a partition. In a cluster, the lease is
// replicated before delivery, so that after a failover no other receiver gets the records until it expires. A
// standalone broker writes the lease slightly later, and often not at all because the acknowledgement arrives first. A
// crash loses these recent leases, and their records become ready as if they had not been delivered.

import { isBugInjected, limits } from '../../base/index.ts'
import type { NextDeliverableRecords, LeaseRecordsCommand, LeasedRecord } from './commands.ts'
import type { QueueDecision } from './decision.ts'
import { UnacknowledgedRecordChangeSet } from './unacknowledged-draft.ts'
import { deadLetterGroupLeaseId, type QueueState } from './queue.ts'
import type { UnacknowledgedRecord } from './records.ts'
import { DEAD_RECORDS_RETAINED_MAX } from './settings.ts'

export function decideLeaseRecords(queue: QueueState, take: LeaseRecordsCommand): QueueDecision {
  const known = queue.partitions.get(take.partition)
  const from = known?.nextOffset ?? 0
  if (take.next !== null && take.next.from !== from) return { records: [], reply: { kind: 'moved' } }
  const taking = new LeaseBuilder(queue, take)
  taking.leaseRedeliveries()
  const capacity = limits.QUEUE_HELD_MAX - (known?.unacknowledgedCount ?? 0)
  const nextOffset = take.next === null ? from : taking.leaseUnread(take.next, capacity)
  const records = taking.draft.records()
  if (nextOffset !== from) {
    const { topicId, queue: name, partition } = take
    records.push({ kind: 'place', topicId, queue: name, partition, nextOffset })
  }
  // With at-most-once delivery, the acknowledgement must be durable before the records are sent.
  return { records, reply: { kind: 'taken', records: taking.taken, nextOffset }, isLazy: !take.isDone }
}

const TTL_EXPIRED_REASON = 'the ttl of the record expired'

function readyState(keyHash: number | undefined): UnacknowledgedRecord {
  const unacknowledged: UnacknowledgedRecord = {
    state: 'ready',
    attempts: 0,
    lease: null,
    timer: null,
    timerMs: 0,
    reason: null,
  }
  return keyHash === undefined ? unacknowledged : { ...unacknowledged, keyHash }
}

class LeaseBuilder {
  readonly draft: UnacknowledgedRecordChangeSet
  readonly taken: LeasedRecord[] = []
  readonly #queue: QueueState
  readonly #take: LeaseRecordsCommand
  /**
   * The state objects for leased records, indexed by attempt number. Adjacent records share one object, so that they
   * are stored as one offset range. In a key-ordered queue, a record with a key gets its own copy.
   */
  readonly #leased: UnacknowledgedRecord[] = []
  /**
   * The hashes of the keys that have an unacknowledged record after this decision. Later records with these keys must
   * wait.
   */
  readonly #keys = new Set<number>()
  readonly #expired: ReadonlySet<number> | null
  /** How many more expired records may be retained as dead. Limited only if the queue has no dead-letter topic. */
  #expiredMax = Infinity

  constructor(queue: QueueState, take: LeaseRecordsCommand) {
    this.#expired = take.expired.length === 0 ? null : new Set(take.expired)
    this.draft = new UnacknowledgedRecordChangeSet(queue)
    this.#queue = queue
    this.#take = take
    const dead = queue.partitions.get(take.partition)?.unacknowledgedCounts.dead ?? 0
    if (queue.record!.settings.deadLetter === null) this.#expiredMax = DEAD_RECORDS_RETAINED_MAX - dead
  }

  leaseRedeliveries(): void {
    const { partition, redeliveries, gone, recordsMax } = this.#take
    for (const offset of gone) {
      if (this.draft.isFull) return
      if (this.draft.get(partition, offset)?.state === 'ready') this.draft.set(partition, offset, null)
    }
    for (const offset of redeliveries) {
      if (this.draft.isFull || this.taken.length >= recordsMax) return
      const unacknowledged = this.draft.get(partition, offset)
      const isTwice = NARU_INJECT_BUGS && isBugInjected('lease-twice') && unacknowledged?.state === 'leased'
      if (unacknowledged === null || (unacknowledged.state !== 'ready' && !isTwice)) continue
      const { keyHash } = unacknowledged
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, unacknowledged)
        continue
      }
      const isNext =
        keyHash === undefined ||
        (!this.#keys.has(keyHash) && this.#queue.keyOrder?.isNext(keyHash, partition, offset) !== false)
      if (isNext) this.#leaseRecord(offset, unacknowledged.attempts + 1, keyHash)
    }
  }

  /**
   * Processes unread records and returns the queue's new position. `capacity` is the number of additional
   * unacknowledged records that the partition may hold.
   */
  leaseUnread({ offsets, keyHashes, nextOffset }: NextDeliverableRecords, capacity: number): number {
    const { partition, recordsMax } = this.#take
    for (const [i, offset] of offsets.entries()) {
      if (this.draft.isFull || i >= capacity) return offset
      const keyHash = keyHashes[i] ?? undefined
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, readyState(keyHash))
        continue
      }
      const isBlocked =
        !(NARU_INJECT_BUGS && isBugInjected('ignore-key-order')) &&
        keyHash !== undefined &&
        (this.#keys.has(keyHash) || this.#queue.keyOrder?.isBusy(keyHash, partition) === true)
      if (isBlocked || this.taken.length >= recordsMax) this.#markReady(offset, keyHash)
      else this.#leaseRecord(offset, 1, keyHash)
    }
    return nextOffset
  }

  /** Marks a record as ready without leasing it, so that a later receiver can take it. */
  #markReady(offset: number, keyHash: number | undefined): void {
    this.draft.set(this.#take.partition, offset, readyState(keyHash))
    if (keyHash !== undefined) this.#keys.add(keyHash)
  }

  #expire(offset: number, unacknowledged: UnacknowledgedRecord): void {
    const { partition } = this.#take
    const lease = deadLetterGroupLeaseId(this.#take.lease)
    const isRetained = this.#expiredMax-- > 0
    this.draft.set(
      partition,
      offset,
      isRetained ? { ...unacknowledged, state: 'dead', lease, reason: TTL_EXPIRED_REASON } : null,
    )
  }

  #leaseRecord(offset: number, attempt: number, keyHash: number | undefined): void {
    const { partition, isDone } = this.#take
    this.taken.push({ offset, attempt })
    const isSkipped = NARU_INJECT_BUGS && isBugInjected('pass-leased') && offset % 4 === 0
    if (isDone || isSkipped) return this.draft.set(partition, offset, null)
    const leased = (this.#leased[attempt] ??= this.#leasedFor(attempt))
    this.draft.set(partition, offset, keyHash === undefined ? leased : { ...leased, keyHash })
    if (keyHash !== undefined) this.#keys.add(keyHash)
  }

  #leasedFor(attempts: number): UnacknowledgedRecord {
    const { lease, leaseMs: timerMs } = this.#take
    return { state: 'leased', attempts, lease, timer: lease, timerMs, reason: null }
  }
}
