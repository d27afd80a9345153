// Hands the records of one queue to its receivers, in the order in which they came. It goes in rounds: what there is for those who stand in
// line is read and proposed to the machine, and once all leases of the round are committed each receiver gets its own. Receivers that come
// meanwhile are served in the next round, so that any number of them shares a commit. While there is nothing the feed is parked.

import type { Timers } from '../timers/index.ts'
import type { Clock, Random } from '../ports/index.ts'
import { markedLease } from './machine/lease-name.ts'
import type { Queue } from './machine/queue.ts'
import type { QueueCommand, QueueName, QueueReply } from './machine/commands.ts'
import type { QueueSettings } from './machine/settings.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'
import { WaitingRoom } from '../contracts/index.ts'
import type { DeliveredPart, Delivery, QueuesRefusal, ReceiveAsk } from './asks.ts'
import { newLeaseName } from './lease-name.ts'
import { type Found, QueueSource, type QueueSourceContext } from './queue-source.ts'

export interface QueueFeedContext extends QueueSourceContext {
  readonly timers: Timers
  readonly clock: Clock
  readonly random: Random
}

/** What a feed needs of the coordinator of its queue. */
export interface FeedCoordinator {
  /** As applied. Null: there is none of that name. */
  queue(name: QueueName): Queue | null
  submit(command: QueueCommand): Promise<QueueReply | CoordinatorRefusal>
}

const RECEIVERS_PER_ROUND = 64
/** When it is looked again for records that are ready and could not be read. */
const AGAIN_MS = 1_000
const NO_PARTS: readonly DeliveredPart[] = []

/** One who stands in line, and then waits for its leases. */
interface Receiver {
  readonly ask: ReceiveAsk
  readonly answer: (answer: Delivery | QueuesRefusal) => void
  /** It has its answer, or its client has gone. */
  isOver: boolean
}

export class QueueFeed {
  readonly #name: QueueName
  readonly #context: QueueFeedContext
  readonly #coordinator: FeedCoordinator
  #line: Receiver[] = []
  readonly #room = new WaitingRoom()
  #source: QueueSource | null = null
  #isRunning = false

  constructor(name: QueueName, coordinator: FeedCoordinator, context: QueueFeedContext) {
    this.#name = name
    this.#coordinator = coordinator
    this.#context = context
  }

  /** Whether nobody receives. */
  get isIdle(): boolean {
    return !this.#isRunning
  }

  receive(ask: ReceiveAsk): Promise<Delivery | QueuesRefusal> {
    return new Promise((resolve) => {
      const receiver: Receiver = { ask, answer: resolve, isOver: false }
      this.#line.push(receiver)
      ask.onPark(() => {
        this.#answer(receiver, this.#delivery(NO_PARTS))
        this.wake()
      })
      if (this.#isRunning) this.wake()
      else void this.#run()
    })
  }

  /** Records may have become ready, or the queue is gone. */
  wake(): void {
    this.#context.fetchPath.waiting.wake(this.#room)
  }

  /** Lets go of the partitions until the next round. */
  close(): void {
    this.#source?.close()
    this.#source = null
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    try {
      for (;;) {
        this.#line = this.#line.filter(({ isOver }) => !isOver)
        if (this.#line.length === 0) break
        const refusal = await this.#round()
        if (refusal !== null) this.#refuseAll(refusal)
        // A round may have read much, and found that none of it can be handed out.
        if (this.#line.length > 0) await this.#context.fetchPath.waiting.nextTurn()
      }
    } catch (error) {
      this.#refuseAll({ kind: 'undecidable', why: String(error) })
      this.close()
    }
    this.#isRunning = false
  }

  #answer(receiver: Receiver, answer: Delivery | QueuesRefusal): void {
    receiver.isOver = true
    receiver.answer(answer)
  }

  #refuseAll(refusal: QueuesRefusal): void {
    for (const receiver of this.#line.splice(0)) this.#answer(receiver, refusal)
  }

  // --- a round ---------------------------------------------------------------------------------------------------------

  /** Resolves to why nobody can be served. */
  async #round(): Promise<QueuesRefusal | null> {
    const queue = this.#coordinator.queue(this.#name)
    if (queue === null) {
      // The answer comes once the coordinator is loaded: there is no such queue, or it is there by now, or another broker has it.
      const known = await this.#coordinator.submit({ kind: 'describe', ...this.#name })
      return known.kind === 'described' ? null : (known as QueuesRefusal)
    }
    const { settings } = queue.record!
    // Another one of the same name begins elsewhere, and so may one that was loaded again.
    if (this.#source?.queue !== queue) this.close()
    const source = this.#source ?? (await QueueSource.open(queue, this.#context, this.#room))
    if (!(source instanceof QueueSource)) return { kind: 'unreadable', refusal: source }
    this.#source = source
    const receivers = this.#line.splice(0, RECEIVERS_PER_ROUND)
    let recordsMax = 0
    for (const { ask } of receivers) recordsMax += ask.recordsMax
    source.look(queue, settings, recordsMax)
    const leasing: Promise<QueuesRefusal | null>[] = []
    for (const [i, receiver] of receivers.entries()) {
      const found = await this.#findFor(receiver, queue, source)
      if (found.length === 0) {
        // Nor is there anything for those behind it.
        this.#line.unshift(...receivers.slice(i))
        break
      }
      leasing.push(this.#lease(receiver, queue, settings, found))
    }
    if (leasing.length === 0) return this.#park(source)
    const refusals = await Promise.all(leasing)
    return refusals.find((refusal) => refusal !== null) ?? null
  }

  async #findFor({ ask }: Receiver, queue: Queue, source: QueueSource): Promise<readonly Found[]> {
    const all: Found[] = []
    let { recordsMax } = ask
    // One record always comes.
    let bytesMax = Math.max(1, ask.bytesMax)
    while (recordsMax > 0 && bytesMax > 0) {
      const found = await source.find(queue, recordsMax, bytesMax)
      if (found === null) break
      all.push(found)
      // What has only expired is decided before more is read: there may be any amount of it.
      if (found.count === 0 && found.expired.length > 0) break
      recordsMax -= found.count
      bytesMax -= found.bytes
    }
    return all
  }

  /** Resolves when the leases are committed and the receiver has its records. It stands in line again where there were none for it. */
  async #lease(
    receiver: Receiver,
    queue: Queue,
    settings: QueueSettings,
    all: readonly Found[],
  ): Promise<QueuesRefusal | null> {
    const { isDone, leaseMs = settings.leaseMs } = receiver.ask
    const parts: DeliveredPart[] = []
    let refusal: QueuesRefusal | null = null
    const leasing = all.map(async ({ partition, recordsMax, again, gone, expired, next, batches }) => {
      const lease = markedLease(queue, partition, newLeaseName(this.#context.random))
      const leasedUntil = this.#context.clock.now() + leaseMs
      const taking = { partition, lease, leaseMs, isDone, recordsMax, again, gone, expired, next }
      const reply = await this.#coordinator.submit({ kind: 'take', ...this.#name, ...taking })
      // What is next differs from what the source holds for it.
      if (reply.kind !== 'taken' || (next !== null && reply.nextOffset !== next.nextOffset)) this.close()
      if (reply.kind !== 'taken') {
        if (reply.kind !== 'moved') refusal ??= reply as QueuesRefusal
        return
      }
      if (reply.records.length === 0) return
      const attempts = new Map(reply.records.map(({ offset, attempt }) => [offset, attempt]))
      parts.push({ partition, lease, leasedUntil, attempts, batches })
    })
    await Promise.all(leasing)
    this.#source?.found(parts.length > 0)
    if (receiver.isOver) await this.#giveBack(parts)
    else if (parts.length > 0) this.#answer(receiver, this.#delivery(parts))
    else this.#line.unshift(receiver)
    return refusal
  }

  async #giveBack(parts: readonly DeliveredPart[]): Promise<void> {
    for (const { partition, lease, attempts } of parts) {
      const receipts = [...attempts.keys()].map((offset) => ({ partition, offset, lease }))
      const settling = { timer: lease, receipts, settlement: { kind: 'release' } } as const
      await this.#coordinator.submit({ kind: 'settle', ...this.#name, ...settling })
    }
  }

  /** Waits until there may be something, and answers those who have waited for as long as they said. */
  async #park(source: QueueSource): Promise<QueuesRefusal | null> {
    const { problem } = source
    if (problem !== null) {
      this.close()
      return { kind: 'unreadable', refusal: problem }
    }
    const nowMs = this.#context.timers.nowMs()
    let deadlineMs = source.hasUnread ? nowMs + AGAIN_MS : Infinity
    for (const receiver of this.#line) {
      if (receiver.ask.deadlineMs <= nowMs) this.#answer(receiver, this.#delivery(NO_PARTS))
      else if (!receiver.isOver) deadlineMs = Math.min(deadlineMs, receiver.ask.deadlineMs)
    }
    if (this.#line.every(({ isOver }) => isOver)) return null
    return (await source.wait(deadlineMs)) === 'closing' ? { kind: 'closing' } : null
  }

  #delivery(parts: readonly DeliveredPart[]): Delivery {
    const queue = this.#coordinator.queue(this.#name)
    const source = this.#source
    let ready = queue === null || source === null ? 0 : source.backlogOf(queue)
    let waiting = 0
    for (const { held } of queue?.partitions.values() ?? []) {
      ready += held.ready
      waiting += held.waiting
    }
    return { kind: 'delivery', parts, full: [...(source?.full ?? [])], ready, waiting }
  }
}
