// Delivers the scheduled records of one topic when they are due: finds the partition of each, as the topic is by then, and gives it to
// what delivers there. A partition that does not take anything holds up no other.

import type { TimerHandle, Timed } from '../timers/index.ts'
import { RecordSpans, slotOfKey } from '../record/index.ts'
import { readScheduled, scheduledFields } from './machine/scheduled-record.ts'
import type { TopicSchedule } from './machine/topic-schedule.ts'
import type { TopicRoute } from '../replicas/index.ts'
import type { DeliveryHost } from './delivery-host.ts'
import { TargetDelivery, type TargetListener } from './target-delivery.ts'

/** Taken off the wheel at a time. */
const DUE_AT_ONCE = 1_000
/** Records that wait for partitions which take some; beyond, no more are taken off the wheel. After a stop there may be millions. */
const QUEUED_MAX = 5_000
const AGAIN_MS = 100
/** When a record that cannot be read is tried again: others do not wait for it. */
const UNREADABLE_MS = 30_000
const STALE_MIN = 100_000
/** The wall clock may jump: it is looked at so often, even where nothing is due. */
const LOOK_MS = 10_000

export class TopicDelivery implements Timed, TargetListener {
  readonly #host: DeliveryHost
  readonly #topic: TopicSchedule
  /** By partition. */
  readonly #targets = new Map<number, TargetDelivery>()
  /** Taken off the wheel when the topic was deleted. */
  readonly #unrouted: number[] = []
  readonly #record = new RecordSpans()
  #timer: TimerHandle | null = null
  #isRunning = false
  #isWoken = false
  /** Turns with each batch, so that records without a key spread. */
  #turn = 0

  constructor(host: DeliveryHost, topic: TopicSchedule) {
    this.#host = host
    this.#topic = topic
    for (const { partition, places } of topic.targets.values()) if (places.length > 0) this.#target(partition).run()
  }

  /** Something may be due, or due earlier than before. */
  wake(): void {
    this.#isWoken = true
    if (this.#isRunning) return
    this.#isRunning = true
    this.#run().catch((error: unknown) => {
      this.#host.events.error('delivery-failed', { topicId: this.#topic.topicId, why: String(error) })
    })
  }

  expire(): void {
    this.#timer = null
    this.wake()
  }

  drained(): void {
    this.wake()
  }

  retired(places: readonly number[]): void {
    void this.#deliver(places)
  }

  end(): void {
    if (this.#timer !== null) this.#host.timers.cancel(this.#timer)
    this.#timer = null
  }

  async #run(): Promise<void> {
    const host = this.#host
    try {
      while (this.#isWoken && !host.isOver) {
        this.#isWoken = false
        if (host.routes.image.isDeleted(this.#topic.topicId)) return await this.#drop()
        await this.#takeDue()
      }
      if (!host.isOver) await this.#sweep()
      if (!host.isOver) this.#arm()
    } finally {
      // In the same turn as the last look, so that nobody wakes it in vain.
      this.#isRunning = false
    }
  }

  async #takeDue(): Promise<void> {
    const { clock, machine } = this.#host
    while (this.#queuedCount < QUEUED_MAX && !this.#host.isOver) {
      const { places, isMore } = this.#topic.due.take(clock.now(), DUE_AT_ONCE)
      const waiting = places.filter((place) => machine.isWaiting(place))
      if (waiting.length > 0) await this.#deliver(waiting)
      if (!isMore) return
      await this.#host.wait(0)
    }
  }

  /** Whoever cancels most of what is scheduled, as time-outs are, would fill the wheel with what nobody waits for. */
  async #sweep(): Promise<void> {
    const topic = this.#topic
    if (topic.staleCount < STALE_MIN || topic.staleCount < topic.due.count / 2) return
    topic.staleCount = 0
    for (const _ of topic.due.sweep()) await this.#host.wait(0)
  }

  /** Records that are due and wait for their partition. */
  get dueCount(): number {
    let count = 0
    for (const target of this.#targets.values()) count += target.count
    return count
  }

  get #queuedCount(): number {
    let count = 0
    for (const target of this.#targets.values()) if (!target.isStuck) count += target.count
    return count
  }

  #arm(): void {
    const { clock, timers } = this.#host
    if (this.#timer !== null) timers.cancel(this.#timer)
    this.#timer = null
    const { nextMs } = this.#topic.due
    // Targets that take again wake it.
    if (nextMs === Number.POSITIVE_INFINITY || this.#queuedCount >= QUEUED_MAX) return
    const afterMs = Math.min(Math.max(0, nextMs - clock.now()), LOOK_MS)
    this.#timer = timers.at(timers.nowMs() + afterMs, this)
  }

  // --- to partitions ---------------------------------------------------------------------------------------------------

  async #deliver(places: readonly number[]): Promise<void> {
    const host = this.#host
    // What was scheduled a moment ago cannot be read before it is committed.
    const isRecent = (place: number): boolean => place >= host.stored.committedEnd
    while (places.some(isRecent) && (await host.submit({ kind: 'settle' })).kind !== 'done') {
      if (host.isOver) return
      await host.wait(AGAIN_MS)
    }
    const values = await host.stored.read(places)
    const route = await this.#route()
    if (route === null) {
      this.#unrouted.push(...places)
      this.#isWoken = true
      return
    }
    const sticky = route.active[this.#turn++ % route.active.length]
    const used = new Set<TargetDelivery>()
    for (const [i, value] of values.entries()) {
      if (value === null) {
        host.events.error('scheduled-unreadable', { topicId: this.#topic.topicId, place: places[i] })
        this.#topic.due.add(host.clock.now() + UNREADABLE_MS, places[i])
        continue
      }
      const target = this.#target(this.#partitionOf(value, route, sticky))
      target.push(places[i], value)
      used.add(target)
    }
    for (const target of used) target.run()
  }

  /** Null: the topic is deleted, or this delivery is over. */
  async #route(): Promise<TopicRoute | null> {
    const host = this.#host
    const { topicId } = this.#topic
    while (!host.isOver && !host.routes.image.isDeleted(topicId)) {
      const route = host.routes.dataRoute(topicId)
      if (route !== null && route.active.length > 0) return route
      await host.wait(AGAIN_MS)
    }
    return null
  }

  #partitionOf(value: Uint8Array, { active, slots }: TopicRoute, sticky: number): number {
    const { partition } = scheduledFields(value)
    if (partition !== null && active.includes(partition)) return partition
    if (active.length === 1) return active[0]
    readScheduled(value, this.#record)
    const { key, keyStart, keyEnd } = this.#record
    return keyStart < 0 ? sticky : slots.partitionOf(slotOfKey(key, keyStart, keyEnd))
  }

  #target(partition: number): TargetDelivery {
    let target = this.#targets.get(partition)
    if (target === undefined) {
      target = new TargetDelivery(this.#host, { topicId: this.#topic.topicId, partition }, this)
      this.#targets.set(partition, target)
    }
    return target
  }

  // --- of a deleted topic ----------------------------------------------------------------------------------------------

  async #drop(): Promise<void> {
    const host = this.#host
    const topic = this.#topic
    const { topicId } = topic
    const bound = [...topic.targets.values()].flatMap(({ places }) => places)
    await this.#untilDone({ kind: 'drop-targets', topicId })
    const drop = async (places: readonly number[]): Promise<void> => {
      const waiting = places.filter((place) => host.machine.isWaiting(place))
      host.traffic.dropped += waiting.length
      if (waiting.length > 0) await this.#untilDone({ kind: 'drop', topicId, places: waiting })
    }
    await drop([...bound, ...this.#unrouted])
    for (const target of this.#targets.values()) await drop(target.takeAll())
    for (let isMore = true; isMore && !host.isOver;) {
      const due = topic.due.take(Number.MAX_SAFE_INTEGER, DUE_AT_ONCE)
      await drop(due.places)
      isMore = due.isMore
    }
    if (!host.isOver) host.machine.leave(topic)
  }

  async #untilDone(command: Parameters<DeliveryHost['submit']>[0]): Promise<void> {
    while (!this.#host.isOver) {
      const reply = await this.#host.submit(command)
      if (reply.kind === 'done') return
      await this.#host.wait(AGAIN_MS)
    }
  }
}
