// The in-memory state of one queue: its settings, its position in each partition, and its unacknowledged records. If a
// record is below `nextOffset` and has no stored state, it counts as acknowledged, unless its key is deferred. Memory
// use therefore depends on the number of unacknowledged records, not on the age of the oldest one.

import { isBugInjected, limits } from '../../base/index.ts'
import type { TimerChange } from '../../machine/index.ts'
import type { UnacknowledgedState, QueueCommand, QueueId, QueuePartitionPosition, QueueView } from './commands.ts'
import { KeyOrderIndex } from './key-order-index.ts'
import {
  type DeferredKey,
  OFFSETS_PER_QUEUE_BLOCK,
  type QueueBlockRecord,
  type UnacknowledgedRecord,
  type UnacknowledgedOffsetRange,
  type QueueSettingsRecord,
} from './records.ts'
import type { QueueSettings } from './settings.ts'
import type { QueueTotals } from './totals.ts'

type Change = TimerChange<QueueCommand>
type Counts = Record<UnacknowledgedState, number>

const NO_RUNS: readonly UnacknowledgedOffsetRange[] = []

export class QueueState {
  readonly name: QueueId
  record: QueueSettingsRecord | null = null
  /** Null until the first totals are stored. */
  totals: QueueTotals | null = null
  readonly partitions = new Map<number, QueuePartition>()
  /** Null until the queue has read a keyed record with key order enabled. */
  keyOrder: KeyOrderIndex | null = null
  /**
   * Maps each timer to a set of offset blocks. When the timer fires, a lease or a retry backoff ends for some records
   * in those blocks.
   */
  readonly timers = new Map<string, Set<UnacknowledgedOffsetBlock>>()
  /** Increases with each rewind after a data loss. Records that were read before a rewind must be discarded. */
  rewinds = 0

  constructor({ topicId, queue }: QueueId) {
    this.name = { topicId, queue }
  }

  get hasNoState(): boolean {
    return this.record === null && this.totals === null && this.partitions.size === 0
  }

  /** Number of additional records that may be leased, given `paused`, `inFlightMax` and any unfinished purge. */
  get leasableCount(): number {
    const { paused, inFlightMax } = this.record!.settings
    if (this.record!.isPurging === true) return 0
    if (paused && !(NARU_INJECT_BUGS && isBugInjected('ignore-pause'))) return 0
    if (inFlightMax === null || (NARU_INJECT_BUGS && isBugInjected('ignore-in-flight-limit'))) return Infinity
    let leased = 0
    for (const { unacknowledgedCounts } of this.partitions.values()) leased += unacknowledgedCounts.leased
    return Math.max(0, inFlightMax - leased)
  }

  partition(partition: number): QueuePartition {
    let known = this.partitions.get(partition)
    if (known === undefined) this.partitions.set(partition, (known = new QueuePartition(partition)))
    return known
  }

  removePosition(number: number): void {
    const partition = this.partition(number)
    partition.nextOffset = null
    partition.deferred = []
    partition.lossEpoch = 0
    if (partition.hasNoState) this.partitions.delete(number)
  }

  /** Replaces the contents of a block and returns the timers to start or cancel as a result. */
  putBlock({ partition: number, block: at, runs }: Pick<QueueBlockRecord, 'partition' | 'block' | 'runs'>): Change[] {
    const partition = this.partition(number)
    const before = partition.blocks.get(at)
    if (this.keyOrder === null && runs.some(({ keyHash }) => keyHash !== undefined)) this.keyOrder = new KeyOrderIndex()
    this.keyOrder?.replace(number, before?.runs ?? NO_RUNS, runs)
    const changes: Change[] = []
    if (runs.length > 0) {
      const block = { partition: number, block: at, runs }
      partition.blocks.set(at, block)
      partition.count(runs, 1)
      for (const run of runs) if (run.timer !== null) this.#attachTimer(run.timer, run, block, changes)
    } else {
      partition.blocks.delete(at)
    }
    if (before !== undefined) {
      partition.count(before.runs, -1)
      for (const { timer } of before.runs) if (timer !== null) this.#detachTimer(timer, before, changes)
    }
    if (partition.hasNoState) this.partitions.delete(number)
    return changes
  }

  /**
   * Registers a block with a timer. The timer starts only when its first block is registered, so rewriting a block does
   * not restart it.
   */
  #attachTimer(
    timer: string,
    { timerMs: afterMs, dueAt }: UnacknowledgedRecord,
    block: UnacknowledgedOffsetBlock,
    changes: Change[],
  ): void {
    const blocks = this.timers.get(timer)
    if (blocks !== undefined) return void blocks.add(block)
    this.timers.set(timer, new Set([block]))
    changes.push({ timer: this.timerName(timer), afterMs, dueAt, command: { kind: 'time-up', ...this.name, timer } })
  }

  #detachTimer(timer: string, block: UnacknowledgedOffsetBlock, changes: Change[]): void {
    const blocks = this.timers.get(timer)
    if (blocks?.delete(block) !== true || blocks.size > 0) return
    this.timers.delete(timer)
    changes.push({ timer: this.timerName(timer), afterMs: null })
  }

  /**
   * Prefixes a timer name with the topic id and queue name, because all queues of a state machine share one namespace
   * for timers.
   */
  timerName(timer: string): string {
    return `${this.name.topicId}/${this.name.queue}/${timer}`
  }

  /** Makes a timer fire again immediately. Used if too many records were due to be processed in one command. */
  refireTimer(timer: string): Change {
    return { timer: this.timerName(timer), afterMs: 0, command: { kind: 'time-up', ...this.name, timer } }
  }

  /**
   * Returns the lowest offsets that are ready for redelivery and neither blocked by key order nor skipped. They include up
   * to `perKeyMax` consecutive records of each key.
   */
  readyIn(
    partition: QueuePartition,
    limit: number,
    isSkipped?: (partition: number, offset: number) => boolean,
    perKeyMax = 1,
  ): number[] {
    const lines = this.keyOrder
    if (lines === null && isSkipped === undefined) return partition.offsetsIn('ready', limit)
    const selected = new Map<number, number>()
    return partition.offsetsIn('ready', limit, (offset, { keyHash }) => {
      const rank = keyHash === undefined ? 0 : (selected.get(keyHash) ?? 0)
      const isBlocked =
        keyHash !== undefined &&
        (rank >= perKeyMax || lines?.isNext(keyHash, partition.partition, offset, rank) === false)
      if (isBlocked || isSkipped?.(partition.partition, offset) === true) return false
      if (keyHash !== undefined) selected.set(keyHash, rank + 1)
      return true
    })
  }

  /** Whether any record that was already read is ready for delivery. */
  get hasReady(): boolean {
    for (const { unacknowledgedCounts } of this.partitions.values()) if (unacknowledgedCounts.ready > 0) return true
    return false
  }

  /**
   * Returns up to `limit` groups of dead records that are not yet in the dead-letter topic, lowest offsets first within
   * each partition.
   */
  deaths(limit: number): DeadLetterRecordSet[] {
    const deaths: DeadLetterRecordSet[] = []
    for (const at of this.partitions.values()) {
      const { partition } = at
      const shared = new Map<string, DeadLetterRecordSet>()
      for (const run of at.unacknowledgedCounts.dead === 0 ? NO_RUNS : at.ascending().flatMap(({ runs }) => runs)) {
        const { state, lease } = run
        if (state !== 'dead' || lease === null) continue
        const isShared = lease.endsWith(SHARED_LEASE_SUFFIX)
        for (let offset = run.offset; offset < run.offset + run.count; offset++) {
          let death = shared.get(lease)
          if (death === undefined) {
            if (deaths.length === limit) break
            death = { partition, lease, name: isShared ? lease : `${offset}/${lease}`, records: new Map() }
            deaths.push(death)
            if (isShared) shared.set(lease, death)
          }
          death.records.set(offset, run)
        }
      }
    }
    return deaths
  }

  /** Number of dead records that still have to be copied to the dead-letter topic. */
  get uncopied(): number {
    const { settings } = this.record!
    let count = 0
    for (const { unacknowledgedCounts, blocks } of this.partitions.values()) {
      if (unacknowledgedCounts.dead === 0) continue
      for (const { runs } of blocks.values())
        for (const run of runs) if (isAwaitingDeadLetterCopy(run, settings)) count += run.count
    }
    return count
  }

  get view(): QueueView {
    const { settings, createdAt } = this.record!
    const positions = [...this.partitions.values()].map((partition) => partition.view)
    positions.sort((a, b) => a.partition - b.partition)
    return { ...this.name, settings, createdAt, totals: this.totals, places: positions }
  }
}

/** A group of records that one decision marked as dead. `name` identifies the group and is never reused. */
export interface DeadLetterRecordSet {
  readonly partition: number
  readonly lease: string
  readonly name: string
  /** The state of each dead record, by offset. */
  readonly records: Map<number, UnacknowledgedRecord>
}

/**
 * When records are marked as dead together, their lease name ends with this suffix. Despite its value, it is not used
 * only for expired records. The value is part of the stored format and must not change.
 */
const SHARED_LEASE_SUFFIX = '.expired'

/**
 * Returns the lease name for a group of records that one decision marks as dead. `name` must be unique to that
 * decision. The group must be small, because its records are copied to the dead-letter topic together.
 */
export function deadLetterGroupLeaseId(name: string): string {
  return name + SHARED_LEASE_SUFFIX
}

/** Whether a dead record must be retained until its result and its dead-letter copy are stored. */
export function isAwaitingDeadLetterCopy(
  { state, lease }: UnacknowledgedRecord,
  { deadLetter, results }: QueueSettings,
): boolean {
  return state === 'dead' && lease !== null && (deadLetter !== null || results !== null)
}

function firstLiveIn(runs: readonly UnacknowledgedOffsetRange[]): number {
  return runs.find(({ state }) => state !== 'dead')?.offset ?? Infinity
}

function finite(offset: number): number | null {
  return offset === Infinity ? null : offset
}

export interface UnacknowledgedOffsetBlock {
  readonly partition: number
  readonly block: number
  readonly runs: readonly UnacknowledgedOffsetRange[]
}

export class QueuePartition {
  readonly partition: number
  /**
   * The first unread offset. Null if the queue has not read anything yet, in which case it starts at the first record.
   */
  nextOffset: number | null = null
  /**
   * The keys whose backlog is too long to track. Each deferred key has undelivered records below `nextOffset`, and no
   * state is stored for those records.
   */
  deferred: readonly DeferredKey[] = []
  /** The epoch of the latest data loss for which the queue has been rewound, or 0 if there has been none. */
  lossEpoch = 0
  readonly blocks = new Map<number, UnacknowledgedOffsetBlock>()
  readonly unacknowledgedCounts: Counts = { ready: 0, leased: 0, waiting: 0, dead: 0 }

  constructor(partition: number) {
    this.partition = partition
  }

  get hasNoState(): boolean {
    return this.nextOffset === null && this.blocks.size === 0
  }

  get unacknowledgedCount(): number {
    const { ready, leased, waiting, dead } = this.unacknowledgedCounts
    return ready + leased + waiting + dead
  }

  /**
   * Whether the partition has reached the maximum number of unacknowledged records. A full partition delivers no new
   * records.
   */
  get isFull(): boolean {
    return this.unacknowledgedCount >= limits.QUEUE_HELD_MAX
  }

  runsOf(block: number): readonly UnacknowledgedOffsetRange[] {
    return this.blocks.get(block)?.runs ?? NO_RUNS
  }

  /** Returns the state of a record, or undefined if it is acknowledged or was never delivered. */
  at(offset: number): UnacknowledgedRecord | undefined {
    return this.runsOf(Math.floor(offset / OFFSETS_PER_QUEUE_BLOCK)).find((run) => {
      return offset >= run.offset && offset < run.offset + run.count
    })
  }

  /** Returns the lowest offsets in `state` in ascending order, filtered by `isWanted` if it is given. */
  offsetsIn(
    state: UnacknowledgedState,
    limit: number,
    isWanted?: (offset: number, unacknowledged: UnacknowledgedRecord) => boolean,
  ): number[] {
    const offsets: number[] = []
    if (this.unacknowledgedCounts[state] === 0) return offsets
    for (const { runs } of this.ascending()) {
      for (const run of runs) {
        const isTwice = NARU_INJECT_BUGS && isBugInjected('lease-twice') && state === 'ready' && run.state === 'leased'
        if (run.state !== state && !isTwice) continue
        for (let i = 0; i < run.count && offsets.length < limit; i++) {
          if (isWanted?.(run.offset + i, run) !== false) offsets.push(run.offset + i)
        }
      }
      if (offsets.length >= limit || offsets.length === this.unacknowledgedCounts[state]) break
    }
    return offsets
  }

  count(runs: readonly UnacknowledgedOffsetRange[], sign: 1 | -1): void {
    for (const { state, count } of runs) this.unacknowledgedCounts[state] += sign * count
  }

  get view(): QueuePartitionPosition {
    const { partition, nextOffset, unacknowledgedCounts } = this
    let firstHeld = Infinity
    let firstLive = Infinity
    for (const { runs } of this.blocks.values()) {
      firstHeld = Math.min(firstHeld, runs[0].offset)
      if (runs[0].offset < firstLive) firstLive = Math.min(firstLive, firstLiveIn(runs))
    }
    let deferredCount = 0
    for (const { offset, count } of this.deferred) {
      firstHeld = Math.min(firstHeld, offset)
      firstLive = Math.min(firstLive, offset)
      deferredCount += count
    }
    const positions = { deferredCount, firstHeld: finite(firstHeld), firstLive: finite(firstLive) }
    return { partition, nextOffset: nextOffset ?? 0, ...positions, held: { ...unacknowledgedCounts } }
  }

  /** Returns the blocks in offset order. The order of the map depends on the writes and differs after a load. */
  ascending(): UnacknowledgedOffsetBlock[] {
    return [...this.blocks.values()].sort((a, b) => a.block - b.block)
  }
}
