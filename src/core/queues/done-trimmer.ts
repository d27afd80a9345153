// Lets topics go of what is done: queues with `deleteDone` are a topic's retention. A while after something was done, every coordinator
// of queues and of groups is asked for the lowest offset that it still needs, and each partition is trimmed below the lowest of all.
// Nothing is trimmed while one of them does not answer, or while a queue of the topic keeps what is done.

import type { TopicId } from '../base/index.ts'
import type { Timed, TimerHandle, Timers } from '../timers/index.ts'
import type { QueueName, QueueRefusal } from './machine/commands.ts'
import {
  type CoordinatorRefusal,
  type NotCoordinator,
  LowestOffsets,
  type Needed,
  type NeededAsk,
} from '../coordinator/index.ts'
import type { QueueCommandSender } from './peer-commands.ts'

/** The coordinators of one internal topic. */
export interface AskedCoordinators {
  coordinated(): Iterable<{ readonly partition: number; readonly elsewhere: NotCoordinator | null }>
  neededHere(ask: NeededAsk): Promise<Needed | CoordinatorRefusal>
}

export interface DoneTrimmerContext {
  readonly groups: AskedCoordinators
  readonly queues: AskedCoordinators
  readonly askOther: QueueCommandSender
  readonly timers: Timers
  /** False: it could not be done now. */
  readonly trim: (topicId: TopicId, partition: number, beforeOffset: number) => Promise<boolean>
}

const TRIM_AFTER_MS = 5_000
/** When it is looked again for a topic that a group holds up, or whose coordinators do not all answer. */
const AGAIN_MS = 30_000

export class DoneTrimmer implements Timed {
  readonly #context: DoneTrimmerContext
  readonly #topics = new Set<TopicId>()
  /** Those that are to be looked at again, although nothing is done there. */
  readonly #heldUp = new Set<TopicId>()
  #timer: TimerHandle | null = null
  #isTrimming = false
  #isClosed = false

  constructor(context: DoneTrimmerContext) {
    this.#context = context
  }

  /** Records of the topic are done. */
  progressed(topicId: TopicId): void {
    // What was only to be looked at again waits for longer.
    if (this.#topics.size === 0) this.#cancel()
    this.#topics.add(topicId)
    this.#wakeIn(TRIM_AFTER_MS)
  }

  expire(): void {
    this.#timer = null
    void this.#trimAll()
  }

  close(): void {
    this.#isClosed = true
    this.#cancel()
  }

  /** Why the queue cannot have this `deleteDone`: another one of its topic differs. Null: it can. */
  async differing(
    { topicId, queue }: QueueName,
    deleteDone: boolean,
  ): Promise<QueueRefusal | CoordinatorRefusal | null> {
    const all = await this.#ask(topicId, 'queues')
    // Nothing is trimmed that any queue needs, so a queue that keeps what is done can be made without having heard of all others.
    if (all.kind !== 'needed') return deleteDone ? all : null
    const other = all.queues.find((one) => one.queue !== queue && one.deletesDone !== deleteDone)
    return other === undefined ? null : { kind: 'queue-differs', queue: other.queue, setting: 'deleteDone' }
  }

  #cancel(): void {
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
    this.#timer = null
  }

  #wakeIn(ms: number): void {
    const { timers } = this.#context
    if (!this.#isClosed && !this.#isTrimming) this.#timer ??= timers.at(timers.nowMs() + ms, this)
  }

  async #trimAll(): Promise<void> {
    this.#isTrimming = true
    const topics = new Set([...this.#topics, ...this.#heldUp])
    this.#topics.clear()
    this.#heldUp.clear()
    for (const topicId of topics) if (!(await this.#trimTopic(topicId))) this.#heldUp.add(topicId)
    this.#isTrimming = false
    if (this.#topics.size > 0) this.#wakeIn(TRIM_AFTER_MS)
    else if (this.#heldUp.size > 0) this.#wakeIn(AGAIN_MS)
  }

  /** False: there may be more to trim, although nothing more is done. */
  async #trimTopic(topicId: TopicId): Promise<boolean> {
    const queues = await this.#ask(topicId, 'queues')
    const groups = await this.#ask(topicId, 'groups')
    if (queues.kind !== 'needed' || groups.kind !== 'needed') return false
    if (queues.queues.some(({ deletesDone }) => !deletesDone)) return true
    const unread = new LowestOffsets()
    for (const { partition, offset } of groups.offsets) unread.add(partition, offset)
    let isThrough = true
    for (const { partition, offset } of queues.offsets) {
      const beforeOffset = Math.min(offset, unread.of(partition))
      const isTrimmed = beforeOffset === 0 || (await this.#context.trim(topicId, partition, beforeOffset))
      isThrough &&= isTrimmed && beforeOffset === offset
    }
    return isThrough
  }

  async #ask(topicId: TopicId, by: NeededAsk['by']): Promise<Needed | CoordinatorRefusal> {
    const { askOther } = this.#context
    const asked = this.#context[by]
    const answers = [...asked.coordinated()].map(({ partition: coordinator, elsewhere }) => {
      const ask = { by, coordinator, topicId }
      return elsewhere === null ? asked.neededHere(ask) : askOther(elsewhere, { kind: 'needed-offsets', ...ask })
    })
    const lowest = new LowestOffsets()
    const queues: Needed['queues'][number][] = []
    for (const answer of await Promise.all(answers)) {
      if (answer.kind !== 'needed') return answer
      for (const { partition, offset } of answer.offsets) lowest.add(partition, offset)
      queues.push(...answer.queues)
    }
    return { kind: 'needed', offsets: lowest.all(), queues }
  }
}
