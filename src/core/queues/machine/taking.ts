// Leases records to a receiver, first redeliveries and then the next records of a partition. In a cluster, the lease is
// replicated before delivery, so that after a failover no other receiver gets the records until it expires. A
// standalone broker writes the lease slightly later, and often not at all because the acknowledgement arrives first. A
// crash loses these recent leases, and their records become ready as if they had not been delivered.

import { isPlanted, limits } from '../../base/index.ts'
import type { NextRecords, Take, TakenRecord } from './commands.ts'
import type { QueueDecision } from './decision.ts'
import { HeldDraft } from './held-draft.ts'
import { leaseOfDeath, type Queue } from './queue.ts'
import type { Held } from './records.ts'
import { DEAD_KEPT_MAX } from './settings.ts'

export function decideTake(queue: Queue, take: Take): QueueDecision {
  const known = queue.partitions.get(take.partition)
  const from = known?.nextOffset ?? 0
  if (take.next !== null && take.next.from !== from) return { records: [], reply: { kind: 'moved' } }
  const taking = new Taking(queue, take)
  taking.again()
  const room = limits.QUEUE_HELD_MAX - (known?.heldCount ?? 0)
  const nextOffset = take.next === null ? from : taking.next(take.next, room)
  const records = taking.draft.records()
  if (nextOffset !== from) {
    const { topicId, queue: name, partition } = take
    records.push({ kind: 'place', topicId, queue: name, partition, nextOffset })
  }
  // With at-most-once delivery, the acknowledgement must be durable before the records are sent.
  return { records, reply: { kind: 'taken', records: taking.taken, nextOffset }, isLazy: !take.isDone }
}

const EXPIRED = 'the ttl of the record expired'

function heldReady(keyHash: number | undefined): Held {
  const held: Held = { state: 'ready', attempts: 0, lease: null, timer: null, timerMs: 0, reason: null }
  return keyHash === undefined ? held : { ...held, keyHash }
}

class Taking {
  readonly draft: HeldDraft
  readonly taken: TakenRecord[] = []
  readonly #queue: Queue
  readonly #take: Take
  /**
   * Shared lease states by attempt number, so that adjacent records form one run. Records with an ordered key get a
   * copy.
   */
  readonly #leased: Held[] = []
  /** Keys for which this decision leaves an unacknowledged record, which blocks the key's next record. */
  readonly #keys = new Set<number>()
  readonly #expired: ReadonlySet<number> | null
  /** How many more expired records may be retained as dead. Limited only if the queue has no dead-letter topic. */
  #expiredMax = Infinity

  constructor(queue: Queue, take: Take) {
    this.#expired = take.expired.length === 0 ? null : new Set(take.expired)
    this.draft = new HeldDraft(queue)
    this.#queue = queue
    this.#take = take
    const dead = queue.partitions.get(take.partition)?.held.dead ?? 0
    if (queue.record!.settings.deadLetter === null) this.#expiredMax = DEAD_KEPT_MAX - dead
  }

  again(): void {
    const { partition, again, gone, recordsMax } = this.#take
    for (const offset of gone) {
      if (this.draft.isFull) return
      if (this.draft.get(partition, offset)?.state === 'ready') this.draft.set(partition, offset, null)
    }
    for (const offset of again) {
      if (this.draft.isFull || this.taken.length >= recordsMax) return
      const held = this.draft.get(partition, offset)
      const isTwice = NARU_PLANTS && isPlanted('lease-twice') && held?.state === 'leased'
      if (held === null || (held.state !== 'ready' && !isTwice)) continue
      const { keyHash } = held
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, held)
        continue
      }
      const isNext =
        keyHash === undefined ||
        (!this.#keys.has(keyHash) && this.#queue.keyLines?.isNext(keyHash, partition, offset) !== false)
      if (isNext) this.#hand(offset, held.attempts + 1, keyHash)
    }
  }

  /**
   * Processes unread records and returns the queue's new position. `capacity` is the number of additional
   * unacknowledged records that the partition may hold.
   */
  next({ offsets, keyHashes, nextOffset }: NextRecords, room: number): number {
    const { partition, recordsMax } = this.#take
    for (const [i, offset] of offsets.entries()) {
      if (this.draft.isFull || i >= room) return offset
      const keyHash = keyHashes[i] ?? undefined
      if (this.#expired?.has(offset) === true) {
        this.#expire(offset, heldReady(keyHash))
        continue
      }
      const isHeldUp =
        !(NARU_PLANTS && isPlanted('ignore-key-order')) &&
        keyHash !== undefined &&
        (this.#keys.has(keyHash) || this.#queue.keyLines?.isBusy(keyHash, partition) === true)
      if (isHeldUp || this.taken.length >= recordsMax) this.#leave(offset, keyHash)
      else this.#hand(offset, 1, keyHash)
    }
    return nextOffset
  }

  /** Marks a record as ready without leasing it, so that a later receiver can take it. */
  #leave(offset: number, keyHash: number | undefined): void {
    this.draft.set(this.#take.partition, offset, heldReady(keyHash))
    if (keyHash !== undefined) this.#keys.add(keyHash)
  }

  #expire(offset: number, held: Held): void {
    const { partition } = this.#take
    const lease = leaseOfDeath(this.#take.lease)
    const isKept = this.#expiredMax-- > 0
    this.draft.set(partition, offset, isKept ? { ...held, state: 'dead', lease, reason: EXPIRED } : null)
  }

  #hand(offset: number, attempt: number, keyHash: number | undefined): void {
    const { partition, isDone } = this.#take
    this.taken.push({ offset, attempt })
    const isPassed = NARU_PLANTS && isPlanted('pass-leased') && offset % 4 === 0
    if (isDone || isPassed) return this.draft.set(partition, offset, null)
    const leased = (this.#leased[attempt] ??= this.#leasedFor(attempt))
    this.draft.set(partition, offset, keyHash === undefined ? leased : { ...leased, keyHash })
    if (keyHash !== undefined) this.#keys.add(keyHash)
  }

  #leasedFor(attempts: number): Held {
    const { lease, leaseMs: timerMs } = this.#take
    return { state: 'leased', attempts, lease, timer: lease, timerMs, reason: null }
  }
}
