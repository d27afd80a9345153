// One queue as records have made it: its settings, how far each partition has been handed out, and what is known of the records that were
// handed out and are not done. A record below `nextOffset` of which nothing is known is done, so what a queue takes of memory goes by what
// is in hand, waiting or dead, however far the lowest of these lies behind.

import { isPlanted, limits } from '../../base/index.ts'
import type { TimerChange } from '../../machine/index.ts'
import type { HeldState, QueueCommand, QueueName, QueuePlace, QueueView } from './commands.ts'
import { KeyLines } from './key-lines.ts'
import { BLOCK_OFFSETS, type BlockChanged, type Held, type HeldRun, type QueueChanged } from './records.ts'
import type { QueueSettings } from './settings.ts'

type Change = TimerChange<QueueCommand>
type Counts = Record<HeldState, number>

const NO_RUNS: readonly HeldRun[] = []

export class Queue {
  readonly name: QueueName
  record: QueueChanged | null = null
  readonly partitions = new Map<number, QueuePartition>()
  /** Null: no record with a key whose order is kept has been handed out. */
  keyLines: KeyLines | null = null
  /** By timer: the blocks in which it ends something. */
  readonly timers = new Map<string, Set<Block>>()

  constructor({ topicId, queue }: QueueName) {
    this.name = { topicId, queue }
  }

  get isNothing(): boolean {
    return this.record === null && this.partitions.size === 0
  }

  partition(partition: number): QueuePartition {
    let known = this.partitions.get(partition)
    if (known === undefined) this.partitions.set(partition, (known = new QueuePartition(partition)))
    return known
  }

  removePlace(number: number): void {
    const partition = this.partition(number)
    partition.nextOffset = null
    if (partition.isNothing) this.partitions.delete(number)
  }

  /** Takes the place of what the block held. Returns the timers that begin or end with that. */
  putBlock({ partition: number, block: at, runs }: Pick<BlockChanged, 'partition' | 'block' | 'runs'>): Change[] {
    const partition = this.partition(number)
    const before = partition.blocks.get(at)
    if (this.keyLines === null && runs.some(({ keyHash }) => keyHash !== undefined)) this.keyLines = new KeyLines()
    this.keyLines?.add(number, runs)
    if (before !== undefined) this.keyLines?.remove(number, before.runs)
    const changes: Change[] = []
    if (runs.length > 0) {
      const block = { partition: number, block: at, runs }
      partition.blocks.set(at, block)
      partition.count(runs, 1)
      for (const { timer, timerMs } of runs) if (timer !== null) this.#hold(timer, timerMs, block, changes)
    } else {
      partition.blocks.delete(at)
    }
    if (before !== undefined) {
      partition.count(before.runs, -1)
      for (const { timer } of before.runs) if (timer !== null) this.#letGo(timer, before, changes)
    }
    if (partition.isNothing) this.partitions.delete(number)
    return changes
  }

  /** A timer begins with the first block that names it, so it is not set anew when such a block is written again. */
  #hold(timer: string, afterMs: number, block: Block, changes: Change[]): void {
    const blocks = this.timers.get(timer)
    if (blocks !== undefined) return void blocks.add(block)
    this.timers.set(timer, new Set([block]))
    changes.push({ timer: this.timerName(timer), afterMs, command: { kind: 'time-up', ...this.name, timer } })
  }

  #letGo(timer: string, block: Block, changes: Change[]): void {
    const blocks = this.timers.get(timer)
    if (blocks?.delete(block) !== true || blocks.size > 0) return
    this.timers.delete(timer)
    changes.push({ timer: this.timerName(timer), afterMs: null })
  }

  /** A timer of the machine, which has those of many queues. */
  timerName(timer: string): string {
    return `${this.name.topicId}/${this.name.queue}/${timer}`
  }

  /** For a decision that leaves some of what is due to the next one. */
  again(timer: string): Change {
    return { timer: this.timerName(timer), afterMs: 0, command: { kind: 'time-up', ...this.name, timer } }
  }

  /** Records that are ready again and may be handed out, the lowest first. */
  readyIn(partition: QueuePartition, limit: number): number[] {
    const lines = this.keyLines
    if (lines === null) return partition.offsetsIn('ready', limit)
    const isNext = (offset: number, { keyHash }: Held): boolean =>
      keyHash === undefined || lines.isNext(keyHash, partition.partition, offset)
    return partition.offsetsIn('ready', limit, isNext)
  }

  /** Whether records are ready that were handed out or held up before. */
  get hasReady(): boolean {
    for (const { held } of this.partitions.values()) if (held.ready > 0) return true
    return false
  }

  /** Dead records that are not copied to the dead-letter topic yet, the lowest of each partition first. */
  deaths(limit: number): Death[] {
    const deaths: Death[] = []
    for (const at of this.partitions.values()) {
      const { partition } = at
      const shared = new Map<string, Death>()
      for (const run of at.held.dead === 0 ? NO_RUNS : at.ascending().flatMap(({ runs }) => runs)) {
        const { state, lease } = run
        if (state !== 'dead' || lease === null) continue
        const isShared = lease.endsWith(TOGETHER)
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

  /** Dead records that the dead-letter topic does not have yet. */
  get uncopied(): number {
    const { settings } = this.record!
    let count = 0
    for (const { held, blocks } of this.partitions.values()) {
      if (held.dead === 0) continue
      for (const { runs } of blocks.values()) for (const run of runs) if (isUncopied(run, settings)) count += run.count
    }
    return count
  }

  get view(): QueueView {
    const { settings, createdAt } = this.record!
    const places = [...this.partitions.values()].map((partition) => partition.view)
    places.sort((a, b) => a.partition - b.partition)
    return { ...this.name, settings, createdAt, places }
  }
}

/** Of one record, or of all that have died together: later ones never have the same name. */
export interface Death {
  readonly partition: number
  readonly lease: string
  readonly name: string
  /** By offset. */
  readonly records: Map<number, Held>
}

/** As it is stored since only records that expired were known to die together. */
const TOGETHER = '.expired'

/** Kept as the lease of records that died by one decision. `name`: no later decision has it. They are copied together, so they are few. */
export function leaseOfDeath(name: string): string {
  return name + TOGETHER
}

/** Whether a dead record has to stay until the dead-letter topic has its copy. */
export function isUncopied({ state, lease }: Held, { deadLetter }: QueueSettings): boolean {
  return state === 'dead' && lease !== null && deadLetter !== null
}

function firstLiveIn(runs: readonly HeldRun[]): number {
  return runs.find(({ state }) => state !== 'dead')?.offset ?? Infinity
}

function finite(offset: number): number | null {
  return offset === Infinity ? null : offset
}

export interface Block {
  readonly partition: number
  readonly block: number
  readonly runs: readonly HeldRun[]
}

export class QueuePartition {
  readonly partition: number
  /** Null: nothing has been handed out, and the queue begins at the first record. */
  nextOffset: number | null = null
  readonly blocks = new Map<number, Block>()
  readonly held: Counts = { ready: 0, leased: 0, waiting: 0, dead: 0 }

  constructor(partition: number) {
    this.partition = partition
  }

  get isNothing(): boolean {
    return this.nextOffset === null && this.blocks.size === 0
  }

  get heldCount(): number {
    const { ready, leased, waiting, dead } = this.held
    return ready + leased + waiting + dead
  }

  /** Hands out nothing new: as many records are in hand, waiting or dead as may be. */
  get isFull(): boolean {
    return this.heldCount >= limits.QUEUE_HELD_MAX
  }

  runsOf(block: number): readonly HeldRun[] {
    return this.blocks.get(block)?.runs ?? NO_RUNS
  }

  /** Undefined: it is done, or was never handed out. */
  at(offset: number): Held | undefined {
    return this.runsOf(Math.floor(offset / BLOCK_OFFSETS)).find((run) => {
      return offset >= run.offset && offset < run.offset + run.count
    })
  }

  /** The lowest offsets in a state, ascending; of those, only what `isWanted` says where it is given. */
  offsetsIn(state: HeldState, limit: number, isWanted?: (offset: number, held: Held) => boolean): number[] {
    const offsets: number[] = []
    if (this.held[state] === 0) return offsets
    for (const { runs } of this.ascending()) {
      for (const run of runs) {
        const isTwice = NARU_PLANTS && isPlanted('lease-twice') && state === 'ready' && run.state === 'leased'
        if (run.state !== state && !isTwice) continue
        for (let i = 0; i < run.count && offsets.length < limit; i++) {
          if (isWanted?.(run.offset + i, run) !== false) offsets.push(run.offset + i)
        }
      }
      if (offsets.length >= limit || offsets.length === this.held[state]) break
    }
    return offsets
  }

  count(runs: readonly HeldRun[], sign: 1 | -1): void {
    for (const { state, count } of runs) this.held[state] += sign * count
  }

  get view(): QueuePlace {
    const { partition, nextOffset, held } = this
    let firstHeld = Infinity
    let firstLive = Infinity
    for (const { runs } of this.blocks.values()) {
      firstHeld = Math.min(firstHeld, runs[0].offset)
      if (runs[0].offset < firstLive) firstLive = Math.min(firstLive, firstLiveIn(runs))
    }
    const places = { firstHeld: finite(firstHeld), firstLive: finite(firstLive) }
    return { partition, nextOffset: nextOffset ?? 0, ...places, held: { ...held } }
  }

  /** Blocks come in the order in which they were written last, and that differs after a load. */
  ascending(): Block[] {
    return [...this.blocks.values()].sort((a, b) => a.block - b.block)
  }
}
