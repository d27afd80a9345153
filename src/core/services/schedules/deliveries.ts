// Runs all deliveries of one schedule state machine. It starts when the state machine is loaded, and stops when the
// state machine is reloaded or leadership ends.

import { type TopicId, yieldToEventLoop } from '../../foundation/base/index.ts'
import type { ScheduleMachine } from './machine/schedule-machine.ts'
import { CronTrigger } from './cron-trigger.ts'
import type { ScheduledDeliveryContext, ScheduledDeliveryDependencies } from './delivery-host.ts'
import type { ScheduledRecordReader } from './scheduled-record-reader.ts'
import { ScheduledTopicDelivery } from './topic-delivery.ts'

const START_RETRY_INTERVAL_MS = 100

export class ScheduledDeliveries {
  readonly machine: ScheduleMachine
  readonly #host: ScheduledDeliveryDependencies
  readonly #topics = new Map<TopicId, ScheduledTopicDelivery>()
  readonly #crons: CronTrigger
  #hasBegun = false
  #isBeginning = false
  #isStopped = false

  constructor(
    context: ScheduledDeliveryContext,
    machine: ScheduleMachine,
    stored: ScheduledRecordReader,
    submit: ScheduledDeliveryDependencies['submit'],
  ) {
    this.machine = machine
    const { timers, clock } = context
    const isOver = (): boolean => this.#isStopped
    this.#host = {
      ...context,
      machine,
      stored,
      submit,
      get isOver() {
        return isOver()
      },
      wait: (ms) => (ms === 0 ? yieldToEventLoop(clock) : timers.sleep(ms)),
    }
    this.#crons = new CronTrigger(this.#host)
  }

  /** Wakes the affected deliveries. Called after every committed change. */
  wake(): void {
    if (!this.#hasBegun) return void this.#begin()
    for (const { topicId } of this.machine.takeWoken()) this.#deliveryOf(topicId)?.wake()
    this.#crons.wake()
  }

  /** Number of records that are due but not delivered yet. */
  get dueCount(): number {
    let count = this.machine.boundCount
    for (const delivery of this.#topics.values()) count += delivery.dueCount
    return count
  }

  wakeAll(): void {
    for (const delivery of this.#topics.values()) delivery.wake()
  }

  end(): void {
    this.#isStopped = true
    this.#crons.end()
    for (const delivery of this.#topics.values()) delivery.end()
  }

  /**
   * Waits until the state machine is loaded and this broker holds the lease. Then checks every topic for unfinished
   * deliveries of a previous coordinator. The wait uses polling, because an idle cluster produces no change that could
   * end it.
   */
  async #begin(): Promise<void> {
    if (this.#isBeginning) return
    this.#isBeginning = true
    while (!this.#isStopped && (await this.#host.submit({ kind: 'settle' })).kind !== 'done')
      await this.#host.wait(START_RETRY_INTERVAL_MS)
    if (this.#isStopped) return
    this.#hasBegun = true
    for (const { topicId } of [...this.machine.topics]) this.#deliveryOf(topicId)?.wake()
    this.#crons.wake()
  }

  #deliveryOf(topicId: TopicId): ScheduledTopicDelivery | null {
    const topic = this.machine.topic(topicId)
    if (topic === null) return null
    const remove = (): void => {
      // A late request may have given the deleted topic a new state, which has its own delivery.
      if (this.machine.topic(topicId) !== topic) return
      this.machine.removeTopic(topic)
      this.#topics.delete(topicId)
    }
    return this.#topics.getOrInsertComputed(topicId, () => new ScheduledTopicDelivery(this.#host, topic, remove))
  }
}
