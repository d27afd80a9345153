// Runs the queue state machine without a broker. Decided records pass through the codec and are stored and applied
// immediately, and timers fire when the test advances the time.

import { expect } from 'bun:test'
import { limits, type PartitionLoss, type TopicId } from '../../../../../src/core/foundation/base/index.ts'
import type { StoredRecord, TimerChange } from '../../../../../src/core/foundation/machine/index.ts'
import {
  buildLeaseId,
  type QueueCommand,
  QueueMachine,
  queueRecordCodec,
  type QueueReply,
  type QueueSettings,
  type DeliveryReceipt,
  type QueueSettlement,
} from '../../../../../src/core/services/queues/index.ts'
import { QueueTurns } from '../../../../../src/core/services/queues/scheduling/queue-turns.ts'
import { readOldQueueLog } from '../../../../support/old-data/index.ts'

export const TEST_TOPIC_ID = 'o'.repeat(20) as TopicId
export const TEST_QUEUE_NAME = { topicId: TEST_TOPIC_ID, queue: 'q' }

interface PendingTimer {
  at: number
  order: number
  command: QueueCommand
}

export class QueueMachineRig {
  readonly log: StoredRecord[] = []
  readonly deleted = new Set<TopicId>()
  readonly removed = new Set<number>()
  losses: PartitionLoss[] = []
  machine = this.#create()
  nowMs = 0
  readonly #timers = new Map<string, PendingTimer>()
  #order = 0
  #leases = 0

  ask(command: QueueCommand): QueueReply {
    const { records, reply, timers = [] } = this.machine.decide(command, this.nowMs)
    let bytes = 0
    for (const record of records) {
      const stored = queueRecordCodec.encode(record)
      const decoded = queueRecordCodec.decode(stored)
      expect(decoded).toEqual(record)
      this.log.push(stored)
      bytes += stored.key!.length + (stored.value?.length ?? 0)
      this.#set(this.machine.apply(decoded))
    }
    expect(bytes).toBeLessThanOrEqual(limits.BATCH_BYTES_MAX / 2)
    this.#set(timers)
    return reply
  }

  get<Kind extends QueueReply['kind']>(command: QueueCommand, kind: Kind): Extract<QueueReply, { kind: Kind }> {
    const reply = this.ask(command)
    expect(reply.kind).toBe(kind)
    return reply as Extract<QueueReply, { kind: Kind }>
  }

  /** Returns the key hash of the record at an offset. Set this for a queue with per-key ordering. */
  keyOf: ((offset: number) => number | null) | null = null

  put(settings: Partial<QueueSettings> = {}): this {
    this.get({ kind: 'put-queue', ...TEST_QUEUE_NAME, settings, deadLetterIfNew: null, starts: [] }, 'put')
    return this
  }

  /** Delivers the records that are ready for redelivery, followed by up to `next` new records. */
  take(
    next: number,
    { partition = 0, leaseMs = 30_000, isDone = false, recordsMax = 10_000, expired = [] as number[] } = {},
  ): (DeliveryReceipt & { attempt: number })[] {
    const queue = this.machine.queue(TEST_QUEUE_NAME)
    const at = queue?.partitions.get(partition)
    const from = at?.nextOffset ?? 0
    const offsets = Array.from({ length: next }, (_, i) => from + i)
    const lease = buildLeaseId(queue!, partition, `lease${this.#leases++}`)
    const again = new QueueTurns(queue!)
      .select({ limit: 1_000, perKeyMax: 1, turnLength: 1 }, this.nowMs)
      .filter((one) => one.partition === partition)
      .map(({ offset }) => offset)
    const keyHashes = this.keyOf === null ? offsets.map(() => null) : offsets.map(this.keyOf)
    const fresh = next === 0 ? null : { from, nextOffset: from + next, offsets, keyHashes }
    const taken = this.get(
      {
        kind: 'take',
        ...TEST_QUEUE_NAME,
        partition,
        lease,
        leaseMs,
        isDone,
        recordsMax,
        redeliveries: again,
        gone: [],
        logStartOffset: 0,
        expired,
        next: fresh,
      },
      'taken',
    )
    return taken.records.map(({ offset, attempt }) => ({ partition, offset, lease, attempt }))
  }

  /** Applies `settlement` to the receipts. Returns the indexes of the receipts whose lease was lost. */
  settle(receipts: readonly DeliveryReceipt[], settlement: QueueSettlement): readonly number[] {
    const command = {
      kind: 'settle',
      ...TEST_QUEUE_NAME,
      timer: `settling${this.#leases++}`,
      receipts,
      settlement,
    } as const
    const { count, lost } = this.get(command, 'settled')
    expect(count).toBe(receipts.length)
    return lost
  }

  ack(receipts: readonly DeliveryReceipt[]): readonly number[] {
    return this.settle(receipts, { kind: 'ack' })
  }

  nack(
    receipts: readonly DeliveryReceipt[],
    more: Partial<Extract<QueueSettlement, { kind: 'nack' }>> = {},
  ): readonly number[] {
    return this.settle(receipts, { kind: 'nack', delayMs: null, isDead: false, reason: null, ...more })
  }

  /** Runs one step of an operation on the dead records of partition 0. */
  settleDead(
    action: 'redrive' | 'discard-dead',
    { limit = 10, from = 0, until = 1_000, gone = new Set<number>() } = {},
  ): { count: number; isMore: boolean } {
    const offsets = this.machine.queue(TEST_QUEUE_NAME)!.partition(0).offsetsIn('dead', Infinity, { from, until })
    const operation = { id: 'id', action, limit, count: 0, ranges: [{ partition: 0, from, until }] }
    const step = {
      kind: 'bulk-step',
      ...TEST_QUEUE_NAME,
      operation,
      isStored: true,
      offsets,
      end: until,
      gone,
    } as const
    const { count, ranges } = this.get(step, 'bulk-stepped').operation
    return { count, isMore: ranges.length > 0 }
  }

  /** Formats the queue state of a partition, such as 'next 5 ready 0 leased 2 waiting 0 dead 0'. */
  state(partition = 0): string {
    const { view } = this.get({ kind: 'describe', ...TEST_QUEUE_NAME }, 'described')
    const place = view.places.find((one) => one.partition === partition)
    if (place === undefined) return 'untouched'
    const { ready, leased, waiting, dead } = place.held
    return `next ${place.nextOffset} ready ${ready} leased ${leased} waiting ${waiting} dead ${dead}`
  }

  pass(ms: number): void {
    const end = this.nowMs + ms
    for (;;) {
      const next = [...this.#timers].sort(([, a], [, b]) => a.at - b.at || a.order - b.order).at(0)
      if (next === undefined || next[1].at > end) break
      this.nowMs = Math.max(this.nowMs, next[1].at)
      this.#timers.delete(next[0])
      this.ask(next[1].command)
    }
    this.nowMs = end
  }

  get timerCount(): number {
    return this.#timers.size
  }

  /** Compacts the log: retains only the latest record of each key, in log order. */
  compact(): void {
    const latest = new Set(new Map(this.log.map(({ key }, i) => [Buffer.from(key!).toString(), i])).values())
    this.log.splice(0, Infinity, ...this.log.filter((_, i) => latest.has(i)))
  }

  /**
   * Simulates a coordinator failover. Rebuilds the state machine from the log and restarts all timers.
   */
  reload(): void {
    this.#timers.clear()
    this.machine = this.#create()
    for (const stored of this.log) this.#set(this.machine.apply(queueRecordCodec.decode(stored)))
  }

  /** Loads a log of old-data/recipes.ts.txt, at the time at which it was written. */
  loadOldLog(name: string): this {
    const { nowMs, log } = readOldQueueLog(name)
    this.nowMs = nowMs
    this.log.push(...log)
    this.reload()
    return this
  }

  #create(): QueueMachine {
    const machine: QueueMachine = new QueueMachine({
      topics: {
        isDeleted: (topicId) => this.deleted.has(topicId),
        losses: () => this.losses,
        partitionsWithLosses: () => [],
        isRemoved: (_, partition) => this.removed.has(partition),
      },
      queueCount: () => machine.count,
      freeBytes: () => 0,
      now: () => this.nowMs,
    })
    return machine
  }

  #set(changes: readonly TimerChange<QueueCommand>[]): void {
    for (const change of changes) {
      this.#timers.delete(change.timer)
      if (change.afterMs === null) continue
      this.#timers.set(change.timer, {
        at: Math.min(this.nowMs + change.afterMs, change.dueAt ?? Infinity),
        order: this.#order++,
        command: change.command,
      })
    }
  }
}
