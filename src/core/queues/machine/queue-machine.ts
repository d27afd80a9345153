// All queues of one partition of `__queues`, as a machine on core/machine. Each record is the whole state of its key and applying it
// depends on nothing else, so a compacted log makes the same queues.

import { type TopicId, unreachable } from '../../base/index.ts'
import { type Machine, NO_TIMERS, type TimerChange } from '../../machine/index.ts'
import type { QueueCommand, QueueName, QueueReply, QueueView } from './commands.ts'
import { type QueueDecision, refused } from './decision.ts'
import { decidePut, decideRemoval, removalOf } from './making.ts'
import { Queue } from './queue.ts'
import type { QueueRecord } from './records.ts'
import { decideCopied, decideDead, decideSettle, decideTimeUp } from './settling.ts'
import { decideTake } from './taking.ts'

export interface QueueMachineOptions {
  readonly topics: QueueTopics
  /** The number of queues on this broker, in all its machines. */
  readonly queueCount: () => number
}

/** Topics as the broker of a machine knows them. Asked only while a command is decided. */
export interface QueueTopics {
  /** Whether the deletion of the topic is committed. A topic that this broker has not heard of yet is not deleted. */
  isDeleted(topicId: TopicId): boolean
  /** Whether the partition was there and is removed. */
  isRemoved(topicId: TopicId, partition: number): boolean
}

const NONE: readonly string[] = []
/** What is removed by one refresh. */
const REFRESHED_PER_DECISION = 4_000

export class QueueMachine implements Machine<QueueCommand, QueueRecord, QueueReply, null> {
  readonly #options: QueueMachineOptions
  readonly #queues = new Map<string, Queue>()
  /** Queues in which records have become ready again since `takeWoken`. */
  readonly #woken = new Set<string>()
  /** Queues in which records have died since `takeDied`. */
  readonly #died = new Map<string, QueueName>()

  /** By key: see `takeProgressed`. */
  readonly #progressed = new Map<string, QueueName>()

  constructor(options: QueueMachineOptions) {
    this.#options = options
  }

  /** Queues of this machine: see `queueCount`. */
  get count(): number {
    return this.#queues.size
  }

  /** The queue as it is applied, and maybe not committed: what a receiver is handed is decided by a `take`. Null: there is none. */
  queue(name: QueueName): Queue | null {
    const queue = this.#queues.get(queueKey(name))
    return queue === undefined || queue.record === null ? null : queue
  }

  /** The keys of queues that have records for those who wait, since the last call. */
  takeWoken(): readonly string[] {
    if (this.#woken.size === 0) return NONE
    const woken = [...this.#woken]
    this.#woken.clear()
    return woken
  }

  /** Queues in which records have died since the last call, by key. */
  takeDied(): readonly (readonly [string, QueueName])[] {
    if (this.#died.size === 0) return []
    const died = [...this.#died]
    this.#died.clear()
    return died
  }

  /** Queues whose topic lets go of what is done, and where something was done since the last call. */
  takeProgressed(): readonly QueueName[] {
    if (this.#progressed.size === 0) return []
    const progressed = [...this.#progressed.values()]
    this.#progressed.clear()
    return progressed
  }

  decide(command: QueueCommand, now: number): QueueDecision {
    if (command.kind === 'refresh') return this.#decideRefresh()
    if (command.kind === 'list') return { records: [], reply: { kind: 'listed', views: this.views(command.topicId) } }
    const queue = this.#queues.get(queueKey(command)) ?? new Queue(command)
    if (command.kind === 'put-queue') return decidePut(queue, command, now, this.#options.queueCount)
    if (command.kind === 'delete-queue' && !queue.isNothing) {
      const uncopied = queue.record === null ? 0 : queue.uncopied
      if (uncopied > 0) return refused({ kind: 'uncopied', queue: command.queue, uncopied, count: 0 })
      return decideRemoval(queue)
    }
    if (queue.record === null) return refused({ kind: 'unknown-queue', ...queue.name })
    switch (command.kind) {
      case 'take':
        return decideTake(queue, command)
      case 'settle':
        return decideSettle(queue, command)
      case 'time-up':
        return decideTimeUp(queue, command.timer)
      case 'dead-copied':
        return decideCopied(queue, command)
      case 'redrive':
      case 'discard-dead':
        return decideDead(queue, command)
      case 'delete-queue':
        return decideRemoval(queue)
      case 'describe':
        return { records: [], reply: { kind: 'described', view: queue.view } }
      default:
        return unreachable(command)
    }
  }

  apply(record: QueueRecord): readonly TimerChange<QueueCommand>[] {
    const key = queueKey(record)
    let queue = this.#queues.get(key)
    if (queue === undefined) this.#queues.set(key, (queue = new Queue(record)))
    const changes = this.#applyTo(queue, record)
    if (queue.record?.settings.deleteDone === true) this.#progressed.set(key, queue.name)
    if (queue.isNothing) this.#queues.delete(key)
    return changes
  }

  #applyTo(queue: Queue, record: QueueRecord): readonly TimerChange<QueueCommand>[] {
    switch (record.kind) {
      case 'queue':
        queue.record = record
        this.#died.set(queueKey(record), queue.name)
        return NO_TIMERS
      case 'queue-removed':
        queue.record = null
        this.#woken.add(queueKey(record))
        return NO_TIMERS
      case 'place':
        queue.partition(record.partition).nextOffset = record.nextOffset
        return NO_TIMERS
      case 'place-removed':
        queue.removePlace(record.partition)
        return NO_TIMERS
      case 'block': {
        for (const { state, lease } of record.runs) {
          if (state === 'ready') this.#woken.add(queueKey(record))
          else if (state === 'dead' && lease !== null) this.#died.set(queueKey(record), queue.name)
        }
        return this.#putBlock(queue, record)
      }
      case 'block-removed':
        return this.#putBlock(queue, { ...record, runs: [] })
      default:
        return unreachable(record)
    }
  }

  /** What is done makes way for the next record of its key, which may lie in any block, and for new ones where there was no room. */
  #putBlock(queue: Queue, block: Parameters<Queue['putBlock']>[0]): readonly TimerChange<QueueCommand>[] {
    const partition = queue.partition(block.partition)
    const wasFull = partition.isFull
    const changes = queue.putBlock(block)
    const hasRoom = wasFull && !partition.isFull
    if (hasRoom || (queue.keyLines !== null && queue.hasReady)) this.#woken.add(queueKey(queue.name))
    return changes
  }

  /** Nothing: whoever needs a queue asks for it. */
  view(): null {
    return null
  }

  snapshot(): Iterable<QueueRecord> {
    const records: QueueRecord[] = []
    for (const { name, record, partitions } of this.#queues.values()) {
      if (record !== null) records.push(record)
      for (const { partition, nextOffset, blocks } of partitions.values()) {
        if (nextOffset !== null) records.push({ kind: 'place', ...name, partition, nextOffset })
        for (const { block, runs } of blocks.values()) records.push({ kind: 'block', ...name, partition, block, runs })
      }
    }
    return records
  }

  /** Of one topic; null: of all. */
  views(topicId: TopicId | null): QueueView[] {
    const views: QueueView[] = []
    for (const queue of this.#queues.values()) {
      if (queue.record !== null && (topicId === null || queue.name.topicId === topicId)) views.push(queue.view)
    }
    return views
  }

  /** Queues of deleted topics go, what is known of removed partitions, and what a deletion that was broken off has left. */
  #decideRefresh(): QueueDecision {
    const { topics } = this.#options
    const records: QueueRecord[] = []
    for (const queue of this.#queues.values()) {
      const { topicId } = queue.name
      const isGone = queue.record === null || topics.isDeleted(topicId)
      if (isGone && queue.record !== null) records.push({ kind: 'queue-removed', ...queue.name })
      const left = REFRESHED_PER_DECISION - records.length
      records.push(...removalOf(queue, (partition) => isGone || topics.isRemoved(topicId, partition), left))
      if (records.length > REFRESHED_PER_DECISION) break
    }
    return { records, reply: { kind: 'refreshed', isMore: records.length > REFRESHED_PER_DECISION } }
  }
}

/** What a queue is known by in one text, also to the hash that finds its coordinator. */
export function queueKey({ topicId, queue }: QueueName): string {
  return `${topicId}/${queue}`
}
