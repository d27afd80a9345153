// One event stream: a subscription over plain HTTP, as EventSource of every browser reads it. Each event has the cursor as its id, so a
// browser resumes by itself at the right record after a broken connection, a restart of the broker, or a sleep.

import type { Allowance } from '../auth/index.ts'
import { Problem } from '../wire/index.ts'
import type { Outlet, Subscription } from './subscription.ts'
import type { Reset } from './feed/unit-reader.ts'
import type { Unit } from './feed/unit.ts'
import { drainEvent, positionEvent, problemEvent, resetEvent, retryEvent } from './messages.ts'
import { Pace } from './pace.ts'
import type { SlowReader } from './slow-readers.ts'
import type { PushContext } from './context.ts'

/** The shortest time before a browser reconnects. A random part of the same length is added, so that browsers do not return all at once. */
const RETRY_MS = 1_000

export class EventStream implements Outlet, SlowReader {
  readonly way = 'sse'
  readonly readable: ReadableStream<Uint8Array>
  readonly #context: PushContext
  readonly #onEnd: () => void
  readonly #pace: Pace
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #subscription: Subscription | null = null
  #isStalled = false
  #stalledAtMs = 0
  #hasEnded = false

  /** `onEnd` is called once, whichever side ends the stream. */
  constructor(context: PushContext, allowance: Allowance | null, onEnd: () => void) {
    this.#pace = new Pace(allowance, context, () => this.#subscription?.resume())
    this.#context = context
    this.#onEnd = onEnd
    // The default strategy, one chunk at a time: Bun streams that natively, in half the memory of any other.
    this.readable = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => this.#drained(),
      cancel: () => this.#end(),
    })
    this.#write(retryEvent(RETRY_MS + Math.floor(Math.random() * RETRY_MS)))
  }

  /** Sends the position first, and the resets of offsets that no longer exist. */
  start(subscription: Subscription, cursor: string, resets: readonly Reset[]): void {
    if (this.#hasEnded) return subscription.close()
    this.#subscription = subscription
    this.#context.pulse.add(subscription)
    this.#write(positionEvent(cursor))
    for (const reset of resets) this.#write(resetEvent(reset))
    subscription.resume()
  }

  /** The broker stops: the client is told to come back elsewhere, and the stream ends. */
  drain(afterMs: number): void {
    this.#write(drainEvent(afterMs))
    this.#close()
  }

  /** Ends the stream with an event that says why, because an EventSource cannot see a status. */
  endWith(problem: Problem): void {
    this.#write(problemEvent(problem))
    this.#close()
  }

  /** Called at every tick while the reader is slow. */
  lookAgain(nowMs: number): void {
    if (nowMs - this.#stalledAtMs >= this.#context.slowMs) this.letGo()
  }

  letGo(): void {
    if (this.#hasEnded) return
    // Unread events are dropped. The client receives them again when it resumes.
    this.#controller.error(new Error('the client is reading too slowly'))
    this.#end()
  }

  // --- what is pushed --------------------------------------------------------------------------------------------------

  get isWritable(): boolean {
    return !this.#hasEnded && !this.#isStalled && !this.#pace.isHeld
  }

  /** An event has no bound on its size, so it always fits. */
  sendUnit(_subscription: Subscription, { event }: Unit): number {
    this.#write(event)
    this.#pace.spend(event.length)
    return event.length
  }

  sendPosition(_subscription: Subscription, cursor: string): void {
    this.#write(positionEvent(cursor))
  }

  sendReset(_subscription: Subscription, reset: Reset): void {
    this.#write(resetEvent(reset))
  }

  sendEnd(_subscription: Subscription, problem: Problem): void {
    this.endWith(problem)
  }

  failed(_subscription: Subscription, error: unknown): void {
    this.#context.onFailure(error)
    this.endWith(new Problem('internal', 'An unexpected error occurred. See the broker log for details.'))
  }

  // --- the stream ------------------------------------------------------------------------------------------------------

  /** Queues an event. From the moment at which the stream holds more than its reader has taken, it counts as slow. */
  #write(event: Uint8Array): void {
    if (this.#hasEnded) return
    this.#controller.enqueue(event)
    if (this.#isStalled || (this.#controller.desiredSize ?? 0) > 0) return
    this.#isStalled = true
    this.#stalledAtMs = this.#context.monotonicMs()
    this.#context.slow.add(this, event.length)
  }

  /** The reader has taken what was queued: reading goes on. */
  #drained(): void {
    if (!this.#isStalled || (this.#controller.desiredSize ?? 0) <= 0) return
    this.#isStalled = false
    this.#context.slow.delete(this)
    this.#subscription?.resume()
  }

  #close(): void {
    if (this.#hasEnded) return
    this.#controller.close()
    this.#end()
  }

  /** Called once, whichever side ends the stream. */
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
