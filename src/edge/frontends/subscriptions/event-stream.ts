// Delivers one subscription as Server-Sent Events. The id of each event is the cursor. A browser's EventSource
// therefore resumes at the right record after a lost connection, a broker restart or a system sleep.

import { limits } from '../../../core/foundation/base/index.ts'
import type { PrincipalQuota } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import type { SubscriptionSink, Subscription } from './subscription.ts'
import type { SubscriptionOffsetReset } from './feed/chunk-reader.ts'
import type { RecordChunk } from './feed/chunk.ts'
import {
  encodeDrainEvent,
  encodePositionEvent,
  encodeProblemEvent,
  encodeResetEvent,
  encodeRetryEvent,
  encodeStateCompleteEvent,
} from './messages.ts'
import { PushQuotaThrottle } from './quota-throttle.ts'
import type { SlowConsumerConnection } from './slow-consumer-tracker.ts'
import type { PushContext } from './context.ts'

const LARGE_EVENT_BYTES_MIN = limits.BATCH_BYTES_MAX
/** Bun copies all that it takes from the queue, so it gets a large event in pieces of this size. */
const PIECE_BYTES = 256 * 1024

export class PushEventStream implements SubscriptionSink, SlowConsumerConnection {
  readonly transport = 'sse'
  readonly readable: ReadableStream<Uint8Array>
  readonly #context: PushContext
  readonly #onEnd: () => void
  readonly #throttle: PushQuotaThrottle
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #subscription: Subscription | null = null
  #isStalled = false
  #stalledAtMs = 0
  /** The room in the queue at `#stalledAtMs`. It grows while the client reads. */
  #stalledRoom = 0
  /** The bytes that this stream holds in `largeEvents`, until its queue is drained. */
  #reservedBytes = 0
  #cancelReservation: (() => void) | null = null
  #hasEnded = false

  /** `onEnd` is called once, whichever side ends the stream. */
  constructor(context: PushContext, allowance: PrincipalQuota | null, onEnd: () => void) {
    this.#throttle = new PushQuotaThrottle(allowance, context, () => this.#subscription?.resume())
    this.#context = context
    this.#onEnd = onEnd
    // Use the default queuing strategy of one chunk. Bun implements it natively, with half the memory of other
    // strategies.
    this.readable = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => this.#onDrained(),
      cancel: () => this.#end(),
    })
    this.#write(encodeRetryEvent())
  }

  /**
   * Sends the start position, then a reset event for each requested offset that no longer exists. Then starts
   * delivering records.
   */
  start(
    subscription: Subscription,
    cursor: string,
    resets: readonly SubscriptionOffsetReset[],
    isSearchTruncated: boolean,
  ): void {
    if (this.#hasEnded) return subscription.close()
    this.#subscription = subscription
    this.#context.pulse.add(subscription)
    this.#write(encodePositionEvent(cursor, subscription.hasReportedEnd, isSearchTruncated))
    for (const reset of resets) this.#write(encodeResetEvent(reset))
    subscription.resume()
  }

  /** Sends a `drain` event, which asks the client to reconnect because the broker is stopping, and ends the stream. */
  drain(afterMs: number): void {
    this.#write(encodeDrainEvent(afterMs))
    this.#close()
  }

  /** Ends the stream with a `problem` event, because an EventSource cannot read an HTTP status. */
  endWith(problem: Problem): void {
    this.#write(encodeProblemEvent(problem))
    this.#close()
  }

  /**
   * Disconnects the client if it has been stalled for `slowMs`. Called on every timer tick while the client is slow.
   */
  checkTimeout(nowMs: number): void {
    if (this.#reservedBytes > 0 && (this.#controller.desiredSize ?? 0) > this.#stalledRoom) this.#noteStall(nowMs)
    if (nowMs - this.#stalledAtMs >= this.#context.slowMs) this.disconnect()
  }

  disconnect(): void {
    if (this.#hasEnded) return
    // Unread events are dropped. The client receives them again when it resumes.
    this.#controller.error(new Error('the client is reading too slowly'))
    this.#end()
  }

  // --- Subscription output ---

  get isWritable(): boolean {
    return !this.#hasEnded && !this.#isStalled && !this.#throttle.isThrottled && this.#cancelReservation === null
  }

  tryReserve({ event: { length } }: RecordChunk): boolean {
    if (length < LARGE_EVENT_BYTES_MIN || this.#reservedBytes > 0) return true
    const { largeEvents } = this.#context.slow
    if (largeEvents.tryTake(length)) this.#reservedBytes = length
    else void this.#awaitReservation(length)
    return this.#reservedBytes > 0
  }

  async #awaitReservation(bytes: number): Promise<void> {
    const waiter = this.#context.slow.largeEvents.wait(bytes)
    this.#cancelReservation = () => waiter.end()
    if (await waiter.taken) this.#reservedBytes = bytes
    this.#cancelReservation = null
    if (this.#hasEnded) this.#releaseReservation()
    else this.#subscription?.resume()
  }

  #releaseReservation(): void {
    if (this.#reservedBytes === 0) return
    this.#context.slow.largeEvents.release(this.#reservedBytes)
    this.#reservedBytes = 0
  }

  /** Sends a chunk and returns its size in bytes. Events have no size limit, so this never fails. */
  sendChunk(_subscription: Subscription, { event }: RecordChunk): number {
    this.#write(event)
    this.#throttle.spend(event.length)
    return event.length
  }

  sendPosition(_subscription: Subscription, cursor: string, isCaughtUp: boolean): void {
    this.#write(encodePositionEvent(cursor, isCaughtUp))
  }

  sendStateComplete(_subscription: Subscription, cursor: string): void {
    this.#write(encodeStateCompleteEvent(cursor))
  }

  sendReset(_subscription: Subscription, reset: SubscriptionOffsetReset): void {
    this.#write(encodeResetEvent(reset))
  }

  sendEnd(_subscription: Subscription, problem: Problem): void {
    this.endWith(problem)
  }

  failed(_subscription: Subscription, error: unknown): void {
    this.#context.onFailure(error)
    this.endWith(new Problem('internal', 'An unexpected error occurred. See the broker log for details.'))
  }

  // --- Stream handling ---

  /** Queues an event. If the client has not read the queued data, marks it as a slow reader. */
  #write(event: Uint8Array): void {
    if (this.#hasEnded) return
    if (event.length < LARGE_EVENT_BYTES_MIN) this.#controller.enqueue(event)
    else
      for (let at = 0; at < event.length; at += PIECE_BYTES)
        this.#controller.enqueue(event.subarray(at, at + PIECE_BYTES))
    if (this.#isStalled) return
    if ((this.#controller.desiredSize ?? 0) > 0) return this.#releaseReservation()
    this.#isStalled = true
    this.#noteStall(this.#context.monotonicMs())
    this.#context.slow.add(this, event.length)
  }

  #noteStall(nowMs: number): void {
    this.#stalledAtMs = nowMs
    this.#stalledRoom = this.#controller.desiredSize ?? 0
  }

  /** Resumes the subscription once the client has read the queued events. */
  #onDrained(): void {
    if (!this.#isStalled || (this.#controller.desiredSize ?? 0) <= 0) return
    this.#isStalled = false
    this.#context.slow.delete(this)
    this.#releaseReservation()
    this.#subscription?.resume()
  }

  #close(): void {
    if (this.#hasEnded) return
    this.#controller.close()
    this.#end()
  }

  /** Releases the stream's resources. Only the first call has an effect. */
  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#cancelReservation?.()
    this.#context.slow.delete(this)
    this.#releaseReservation()
    if (this.#subscription !== null) {
      this.#context.pulse.delete(this.#subscription)
      this.#subscription.close()
    }
    this.#onEnd()
  }
}
