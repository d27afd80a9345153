// Delivers scheduled records to one partition, a batch at a time, each exactly once.
//
//   bind    the records, the partition and the number of their batch are committed in `__schedules`
//   append  the batch goes to the partition under that number, again and again until it is known to be committed there
//   mark    the records are done; with the same sync the next batch is bound
//
// The partition tells a repeat by its number, so it does not matter who sends it, how often and how late. See README.md.

import { Deque, isPlanted, limits } from '../base/index.ts'
import { RecordSpans } from '../record/index.ts'
import { readScheduled, scheduledFields, scheduledTags, scheduledTtlMs } from './machine/scheduled-record.ts'
import type { TargetChanged, TargetName } from './machine/records.ts'
import type { AppendPlace, Offered } from '../contracts/index.ts'
import { AppendPipe } from '../remote/index.ts'
import { keptAppend } from '../produce/index.ts'
import type { TopicRoute } from '../replicas/index.ts'
import { type BatchFate, fateOf } from './batch-fate.ts'
import type { DeliveryHost } from './delivery-host.ts'

/** Of one batch. One more record may go beyond the bytes. */
const BATCH_RECORDS = 1_000
const BATCH_BYTES = limits.BATCH_BYTES_MAX / 4
/** What could not be done is tried again after this, and then ever more rarely. */
const AGAIN_MS_MIN = 20
const AGAIN_MS_MAX = 1_000

export interface TargetListener {
  /** There is room for more. */
  drained(): void
  /** The partition takes nothing new any more. */
  retired(places: readonly number[]): void
}

type Reply = Awaited<ReturnType<DeliveryHost['submit']>>

export class TargetDelivery {
  readonly #host: DeliveryHost
  readonly #name: TargetName
  readonly #listener: TargetListener
  /** In order, from those of the batch that is bound next. */
  readonly #queue = new Deque<number>()
  /** Stored forms of some of them. A partition that does not answer has none. */
  readonly #values = new Map<number, Uint8Array>()
  readonly #record = new RecordSpans()
  /** The batch that was marked last. */
  #marked: TargetChanged | null = null
  #isRunning = false
  #failures = 0

  constructor(host: DeliveryHost, name: TargetName, listener: TargetListener) {
    this.#host = host
    this.#name = name
    this.#listener = listener
  }

  get count(): number {
    return this.#queue.count
  }

  /** The partition is full, or nobody leads it. Others do not wait for it. */
  get isStuck(): boolean {
    return this.#failures > 1
  }

  push(place: number, value: Uint8Array): void {
    this.#queue.push(place)
    if (!this.isStuck) this.#values.set(place, value)
  }

  /** Goes on until everything is delivered, also what was bound before. */
  run(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    this.#run().catch((error: unknown) => {
      this.#isRunning = false
      this.#host.events.error('delivery-failed', { topicId: this.#name.topicId, why: String(error) })
    })
  }

  async #run(): Promise<void> {
    const host = this.#host
    while (!host.isOver) {
      const target = await this.#bind()
      if (target === 'nothing') {
        if (this.#queue.count > 0) continue
        this.#isRunning = false
        return
      }
      if (target === 'again') {
        await this.#failed()
        continue
      }
      // Its mark was refused: it is bound still.
      if (this.#isMarked(target)) await this.#failed()
      const batch = await this.#batchOf(target)
      if (batch === null) {
        await this.#failed()
        continue
      }
      const fate = await this.#append(target, batch)
      if (fate.kind === 'kept') this.#mark(target, fate.baseOffset)
      else if (fate.kind === 'forgotten') await this.#renumber()
      else if (fate.kind === 'retired') await this.#retire(target)
      else if (fate.kind === 'gone') return
      else await this.#failed()
    }
  }

  // --- bind ------------------------------------------------------------------------------------------------------------

  /** `nothing`: all is delivered. */
  async #bind(): Promise<TargetChanged | 'nothing' | 'again'> {
    const host = this.#host
    let freshProducerId: number | null = null
    for (;;) {
      const places = await this.#next()
      const binding = host.submit({ kind: 'hand-over', ...this.#name, places, freshProducerId })
      const isHasty = NARU_PLANTS && isPlanted('deliver-unbound')
      const reply = await (isHasty ? Promise.race([binding, this.#whenApplied(binding)]) : binding)
      if (reply.kind === 'needs-producer-id') {
        const next = await host.producerIds.next()
        if (!('producerId' in next)) return 'again'
        freshProducerId = next.producerId
      } else if (reply.kind === 'handing-over') {
        // One that was bound before goes first, and what has come behind it since stays in the queue.
        const bound = new Set(reply.target.places)
        this.#shift(places.slice(0, places.findLastIndex((place) => bound.has(place)) + 1), bound)
        return reply.target
      } else if (reply.kind === 'nothing') {
        if (places.length === 0) return 'nothing'
        this.#shift(places)
      } else {
        return 'again'
      }
    }
  }

  /** For the planted mistake: the binding as the machine has it a turn later, committed or not. */
  async #whenApplied(binding: Promise<Reply>): Promise<Reply> {
    await new Promise<void>((resolve) => this.#host.clock.nextTurn(resolve))
    const target = this.#host.machine.topic(this.#name.topicId)?.targets.get(this.#name.partition)
    return target === undefined || target.places.length === 0 ? binding : { kind: 'handing-over', target }
  }

  /** The places of the next batch, as many as fit one. */
  async #next(): Promise<number[]> {
    const places: number[] = []
    for (let i = 0; i < Math.min(this.#queue.count, BATCH_RECORDS); i++) places.push(this.#queue.at(i))
    await this.#load(places)
    return places.slice(0, this.#fittingCount(places))
  }

  /**
   * What is bound has to go into one batch, which has one ttl and only so many tags. Of a record that cannot be read at present neither is
   * known, so it goes alone.
   */
  #fittingCount(places: readonly number[]): number {
    const tags = new Set<string>()
    let bytes = 0
    let ttlMs = 0
    for (let count = 0; count < places.length; count++) {
      const value = this.#values.get(places[count])
      if (value === undefined) return Math.max(count, 1)
      if (count === 0) ttlMs = scheduledTtlMs(value)
      for (const tag of scheduledTags(value)) tags.add(tag)
      const isFull = bytes >= BATCH_BYTES || scheduledTtlMs(value) !== ttlMs || tags.size > limits.BATCH_TAGS_MAX
      if (isFull && count > 0) return count
      bytes += value.length
    }
    return places.length
  }

  /** Takes them off the queue. Only the values of those that are bound are needed any more. */
  #shift(places: readonly number[], bound: ReadonlySet<number> = new Set()): void {
    for (const place of places) {
      this.#queue.shift()
      if (!bound.has(place)) this.#values.delete(place)
    }
    this.#listener.drained()
  }

  async #load(places: readonly number[]): Promise<void> {
    const missing = places.filter((place) => !this.#values.has(place))
    if (missing.length === 0) return
    for (const [i, value] of (await this.#host.stored.read(missing)).entries()) {
      if (value !== null) this.#values.set(missing[i], value)
    }
  }

  // --- append ----------------------------------------------------------------------------------------------------------

  /** The same for everybody who makes it. Null: a record cannot be read at present. */
  async #batchOf({ places, producerId, producerEpoch, sequence }: TargetChanged): Promise<Uint8Array | null> {
    const { producePath, events } = this.#host
    await this.#load(places)
    const unread = places.find((place) => !this.#values.has(place))
    if (unread !== undefined) {
      events.error('scheduled-unreadable', { topicId: this.#name.topicId, place: unread })
      return null
    }
    const { builders } = producePath
    const builder = builders.take()
    try {
      for (const place of places) {
        readScheduled(this.#values.get(place)!, this.#record)
        if (builder.add(this.#record, 0)) continue
        // An earlier version has bound it, and may have sent the batch without it.
        events.error('delivery-failed', { topicId: this.#name.topicId, why: `record ${place} did not fit its batch` })
      }
      return builder.finish({ producerId, producerEpoch, baseSequence: sequence })
    } finally {
      builder.clear()
      builders.give(builder)
    }
  }

  async #append({ sequence }: TargetChanged, batch: Uint8Array): Promise<BatchFate> {
    const { routes } = this.#host
    const { topicId, partition } = this.#name
    if (routes.image.isDeleted(topicId)) return { kind: 'gone' }
    const route = routes.dataRoute(topicId)
    if (route === null) return { kind: 'unknown' }
    const place = this.#placeIn(route)
    const refusal = route.acksRefusal('all', partition) ?? this.#host.producePath.appendRefusal(place)
    try {
      const offered: Offered =
        refusal === null ? await keptAppend(place, place.append(batch, null)) : { kind: 'refused', refusal }
      return fateOf(offered, sequence)
    } finally {
      place.end()
    }
  }

  #placeIn(route: TopicRoute): AppendPlace {
    const { partition } = this.#name
    return (
      route.replica(partition) ??
      new AppendPipe(this.#host.pipes, route.topic, partition, { acks: 'all', timeoutMs: null })
    )
  }

  // --- mark ------------------------------------------------------------------------------------------------------------

  /**
   * Is not waited for: where it is refused or lost the batch stays bound, and is sent again, without effect. What is bound next comes
   * behind it in the log.
   */
  #mark(target: TargetChanged, baseOffset: number | null): void {
    const { places, producerEpoch, sequence } = target
    const { clock, traffic } = this.#host
    const nowMs = clock.now()
    const isFirst = !this.#isMarked(target)
    const ids = places.map((place) => {
      const { id, deliverAt } = scheduledFields(this.#values.get(place)!)
      if (isFirst) traffic.deliveredAfter(nowMs - deliverAt)
      this.#values.delete(place)
      return id
    })
    this.#failures = 0
    this.#marked = target
    void this.#host.submit({ kind: 'handed-over', ...this.#name, producerEpoch, sequence, ids, baseOffset })
  }

  #isMarked({ producerEpoch, sequence }: TargetChanged): boolean {
    return this.#marked?.producerEpoch === producerEpoch && this.#marked.sequence === sequence
  }

  // --- what does not go well -------------------------------------------------------------------------------------------

  async #failed(): Promise<void> {
    this.#failures++
    if (this.isStuck) {
      this.#values.clear()
      this.#listener.drained()
    }
    await this.#host.wait(Math.min(AGAIN_MS_MIN * 2 ** (this.#failures - 1), AGAIN_MS_MAX))
  }

  /** A full disk refuses at once: to go on without a pause would hold the event loop for good. */
  async #renumber(): Promise<void> {
    const reply = await this.#host.submit({ kind: 'renumber', ...this.#name })
    if (reply.kind !== 'handing-over') await this.#failed()
  }

  /**
   * Gives the records back to be routed anew. The partition's leader may hear of the retirement before this broker does. Until then they
   * are routed here again, so this pauses before it goes on.
   */
  async #retire({ places }: TargetChanged): Promise<void> {
    const host = this.#host
    while (!host.isOver) {
      const reply = await host.submit({ kind: 'take-back', ...this.#name })
      if (reply.kind === 'done') break
      await this.#failed()
    }
    this.#listener.retired([...places, ...this.takeAll()])
    await this.#failed()
  }

  /** What waits here is delivered elsewhere, or nowhere. */
  takeAll(): number[] {
    const all: number[] = []
    for (let place = this.#queue.shift(); place !== undefined; place = this.#queue.shift()) all.push(place)
    this.#values.clear()
    return all
  }
}
