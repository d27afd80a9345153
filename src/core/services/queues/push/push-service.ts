// Implements `broker.queues.push`. It runs one pusher for each queue that has push settings and is coordinated by this
// broker.

import type { Counter, Meter, PushSender } from '../../../foundation/ports/index.ts'
import type { TopicRouter } from '../../../data/replicas/index.ts'
import type { QueueId } from '../machine/commands.ts'
import { queueKey } from '../machine/queue-machine.ts'
import type { PushOutcome } from './endpoint-monitor.ts'
import { ManualPushSender } from './manual-push.ts'
import {
  QueuePusher,
  type QueuePusherContext,
  type QueueOperationsForPusher,
  type QueuePushStatus,
} from './queue-pusher.ts'

export interface QueuePushServiceOptions extends Pick<
  QueuePusherContext,
  'attempts' | 'clock' | 'codec' | 'events' | 'forwarder' | 'random' | 'timers'
> {
  readonly pushSender: PushSender
  readonly meter: Meter
  readonly traffic: QueuePusherContext['traffic']
  readonly routes: TopicRouter
}

/** The push status of a queue that this broker coordinates, with the origin of the push URL. */
export interface LocalQueuePushStatus extends QueuePushStatus {
  readonly topic: string
  readonly queue: string
  readonly origin: string
  /** Why the endpoint keeps the queue from delivering, or null if it does not. */
  readonly obstacle: string | null
}

/** A shorter `Retry-After` is ordinary flow control, which health checks do not report. */
const ORDINARY_RETRY_AFTER_MS_MAX = 60_000

export class QueuePushService {
  /** The requests that this broker has in flight, and the size of their records. */
  readonly usage: QueuePusherContext['brokerUsage']
  readonly manual: ManualPushSender
  readonly #context: QueuePusherContext
  /** The pushers and their coordinators, by queue key. */
  readonly #running = new Map<
    string,
    { readonly pusher: QueuePusher; readonly coordinator: QueueOperationsForPusher }
  >()
  /** Stopped pushers that still have requests or settlements in flight. */
  readonly #finishing = new Set<QueuePusher>()
  #isDraining = false

  constructor(
    {
      attempts,
      pushSender,
      meter,
      traffic,
      routes,
      clock,
      codec,
      events,
      forwarder,
      random,
      timers,
    }: QueuePushServiceOptions,
    bytesMax: number,
  ) {
    const counter = (outcome: PushOutcome): Counter => meter.counter('naru_queue_push_requests_total', { outcome })
    const brokerUsage = (this.usage = { requests: 0, bytes: 0, bytesMax })
    meter.gauge('naru_queue_push_in_flight', () => brokerUsage.requests)
    this.#context = {
      sender: pushSender,
      attempts,
      clock,
      codec,
      events,
      forwarder,
      random,
      timers,
      brokerUsage,
      requestCounters: {
        delivered: counter('delivered'),
        rejected: counter('rejected'),
        failed: counter('failed'),
        unavailable: counter('unavailable'),
        denied: counter('denied'),
      },
      requestSeconds: meter.histogram('naru_queue_push_seconds'),
      brokerUrls: () => Array.from(routes.image.brokers(), ({ address }) => address),
      traffic,
      topicName: ({ topicId }) => routes.image.topicById(topicId)?.name ?? null,
      lossesOf: (topicId, partition) => routes.image.losses(topicId, partition),
    }
    this.manual = new ManualPushSender(this.#context)
  }

  /**
   * Checks `url` against the address policy of this broker. Resolves to the reason if the URL is denied, and to null
   * otherwise.
   */
  checkUrl(url: string): Promise<string | null> {
    return this.#context.sender.check(url, this.#context.brokerUrls())
  }

  /** Returns the status of a queue's pusher, or null if this broker does not run one. */
  status(name: QueueId): QueuePushStatus | null {
    return this.#running.get(queueKey(name))?.pusher.status ?? null
  }

  /** Ends the waits of a queue's pusher, including one that the endpoint has requested with `Retry-After`. */
  resume(name: QueueId): void {
    this.#running.get(queueKey(name))?.pusher.resume()
  }

  *localStatuses(): Iterable<LocalQueuePushStatus> {
    for (const { pusher } of this.#running.values()) {
      const topic = this.#context.topicName(pusher.name)
      const { status, name, origin } = pusher
      if (topic !== null) yield { ...status, topic, queue: name.queue, origin, obstacle: this.#obstacleOf(status) }
    }
  }

  #obstacleOf({ pauseReason, retryAfterUntil, downSince, lastFailure }: QueuePushStatus): string | null {
    if (pauseReason !== null) return `the queue is paused because ${pauseReason}`
    const waitMs = (retryAfterUntil ?? 0) - this.#context.clock.now()
    if (waitMs > ORDINARY_RETRY_AFTER_MS_MAX)
      return `${lastFailure} with Retry-After stops the queue for another ${Math.ceil(waitMs / 60_000)} minutes`
    return downSince === null ? null : lastFailure
  }

  /** Starts, reconfigures or stops the pusher of a queue whose settings were written or removed. */
  sync(coordinator: QueueOperationsForPusher, name: QueueId): void {
    const key = queueKey(name)
    const running = this.#running.get(key)
    const record = coordinator.queue(name)?.record ?? null
    const isOwn = running?.coordinator === coordinator
    if (record === null || record.settings.push === null) {
      if (isOwn) this.#stop(key)
    } else if (isOwn) {
      running.pusher.reconfigure(record)
    } else if (!this.#isDraining) {
      this.#stop(key)
      this.#running.set(key, { pusher: new QueuePusher(record, coordinator, this.#context), coordinator })
    }
  }

  /** Stops the pushers of a coordinator that has ended. */
  stopAll(coordinator: QueueOperationsForPusher): void {
    for (const [key, running] of this.#running) if (running.coordinator === coordinator) this.#stop(key)
  }

  #stop(key: string): void {
    const pusher = this.#running.get(key)?.pusher
    if (pusher === undefined) return
    pusher.stop()
    this.#finishing.add(pusher)
    void pusher.finished.then(() => this.#finishing.delete(pusher))
    this.#running.delete(key)
  }

  /** Starts no more pushes, because the broker is stopping. */
  beginDrain(): void {
    this.#isDraining = true
    for (const key of this.#running.keys()) this.#stop(key)
  }

  /** The number of stopped pushers that still have requests or acknowledgements in flight. */
  get finishingCount(): number {
    return this.#finishing.size
  }
}
