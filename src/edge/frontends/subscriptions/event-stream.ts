// Delivers one subscription as Server-Sent Events. The id of each event is the cursor. A browser's EventSource
// therefore resumes at the right record after a lost connection, a broker restart or a system sleep.

import type { MemoryReservation } from '../../../core/foundation/base/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import { OutputStream } from '../../operations/index.ts'
import { Problem } from '../../wire/index.ts'
import type { SubscriptionSink, Subscription } from './subscription.ts'
import type { SubscriptionOffsetReset } from './feed/chunk-reader.ts'
import type { RecordChunk } from './feed/chunk.ts'
import {
  encodeDrainEvent,
  encodePositionEvent,
  encodeProblemEvent,
  encodeResetEvent,
  encodeQuickRetryEvent,
  encodeRetryEvent,
  encodeStateCompleteEvent,
} from './messages.ts'
import { SubscriptionQuotaThrottle } from './quota-throttle.ts'
import type { SlowConsumerConnection } from './slow-consumer-tracker.ts'
import type { SubscriptionContext } from './context.ts'

export class EventStreamConnection implements SubscriptionSink, SlowConsumerConnection {
  readonly transport = 'sse'
  readonly #output: OutputStream
  readonly #context: SubscriptionContext
  readonly #caller: AuthenticatedCaller | null
  readonly #onEnd: () => void
  readonly #throttle: SubscriptionQuotaThrottle
  #subscription: Subscription | null = null
  #isStalled = false
  /** The time at which the client last read data while the stream was stalled. */
  #stalledAtMs = 0
  #hasEnded = false

  /** `onEnd` is called once, whichever side ends the stream. */
  constructor(context: SubscriptionContext, caller: AuthenticatedCaller | null, onEnd: () => void) {
    this.#caller = caller
    this.#throttle = new SubscriptionQuotaThrottle(caller?.allowance ?? null, context, () =>
      this.#subscription?.resume(),
    )
    this.#context = context
    this.#onEnd = onEnd
    this.#output = new OutputStream(context.copies, {
      onDrained: () => this.#onDrained(),
      onProgress: () => (this.#stalledAtMs = context.monotonicMs()),
      onEnd: () => this.#end(),
    })
    this.#write(encodeRetryEvent())
  }

  get readable(): ReadableStream<Uint8Array> {
    return this.#output.readable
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
    if (!this.#context.broker.isStandalone) this.#write(encodeQuickRetryEvent())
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
    // Unread events are dropped. The client receives them again when it resumes.
    if (nowMs - this.#stalledAtMs >= this.#context.slowMs) this.#output.failAsTooSlow()
  }

  // --- Subscription output ---

  get isWritable(): boolean {
    return !this.#hasEnded && !this.#isStalled && !this.#throttle.isThrottled
  }

  /** Sends a chunk and returns its size in bytes. If the user's ticket has ended, returns -1 and ends the stream. */
  sendChunk(_subscription: Subscription, chunk: RecordChunk, memory: MemoryReservation): number {
    const denied = this.#caller?.userDenial ?? null
    if (denied !== null) {
      // The subscription is still using its reader, so it must not be closed yet.
      queueMicrotask(() => this.endWith(denied))
      return -1
    }
    const { event } = chunk
    this.#output.writeReserved(event, () => chunk.keepEvent(), memory)
    this.#noteStall(event.length)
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

  #write(event: Uint8Array): void {
    this.#output.write(event)
    this.#noteStall(event.length)
  }

  /** Marks the client as a slow reader if it has not read the queued data. */
  #noteStall(bytes: number): void {
    if (this.#hasEnded || this.#isStalled || !this.#output.isStalled) return
    this.#isStalled = true
    this.#stalledAtMs = this.#context.monotonicMs()
    this.#context.slow.add(this, bytes)
  }

  /** Resumes the subscription once the client has read the queued events. */
  #onDrained(): void {
    if (!this.#isStalled) return
    this.#isStalled = false
    this.#context.slow.delete(this)
    this.#subscription?.resume()
  }

  #close(): void {
    this.#output.close()
    this.#end()
  }

  /** Releases the stream's resources. Only the first call has an effect. */
  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#context.slow.delete(this)
    if (this.#subscription !== null) {
      this.#context.pulse.delete(this.#subscription)
      this.#subscription.close()
    }
    this.#onEnd()
  }
}
