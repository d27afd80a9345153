// Limits the unacknowledged bytes of forwarded batches per destination broker. The channel shared with replication has
// a bounded buffer, and a slow leader must delay only its own batches. Large batches have a separate window, because
// each would otherwise stop all small ones until it is committed.
//
// The reservations of one partition are granted in order. While one waits, later ones use its window at any size.

import { WeightedSemaphore, limits, type TopicId } from '../../foundation/base/index.ts'

/** A batch's reservation in a send window. It is granted immediately or in FIFO order. */
export interface SendWindowReservation {
  readonly isTaken: boolean
  /** Releases the reservation, or cancels the wait for it. */
  end(): void
}

interface TargetPartition {
  readonly topicId: TopicId
  readonly partition: number
}

export class AppendSendWindows {
  readonly #windows = new Map<number, WeightedSemaphore>()
  readonly #largeBatchWindows = new Map<number, WeightedSemaphore>()
  /** The window in which a partition's reservations wait, and their number, which is never zero. */
  readonly #waiting = new Map<string, { readonly window: WeightedSemaphore; count: number }>()

  /**
   * Reserves bytes in the window of broker `to`. If the reservation has to wait, `onTaken` is called when it is
   * granted.
   */
  take(to: number, bytes: number, onTaken: () => void, target: TargetPartition): SendWindowReservation {
    const earlier = this.#waiting.size === 0 ? undefined : this.#waiting.get(keyOf(to, target))
    const window = earlier?.window ?? this.#windowFor(to, bytes)
    if (window.tryTake(bytes)) return new Reservation(window, bytes, true)
    const key = keyOf(to, target)
    const waiting = earlier ?? { window, count: 0 }
    waiting.count++
    this.#waiting.set(key, waiting)
    return Reservation.queued(window, bytes, onTaken, () => {
      if (--waiting.count === 0) this.#waiting.delete(key)
    })
  }

  #windowFor(to: number, bytes: number): WeightedSemaphore {
    const windows = bytes > limits.PLACE_BATCH_BYTES_MAX ? this.#largeBatchWindows : this.#windows
    let window = windows.get(to)
    if (window === undefined) {
      window = new WeightedSemaphore(`batches forwarded to broker ${to}`, limits.PLACE_APPEND_BYTES_MAX)
      windows.set(to, window)
    }
    return window
  }
}

function keyOf(to: number, { topicId, partition }: TargetPartition): string {
  return `${to} ${topicId} ${partition}`
}

class Reservation implements SendWindowReservation {
  isTaken: boolean
  readonly #window: WeightedSemaphore
  readonly #bytes: number
  #isReleased = false
  #stopWaiting: (() => void) | null = null

  constructor(window: WeightedSemaphore, bytes: number, isTaken: boolean) {
    this.#window = window
    this.#bytes = bytes
    this.isTaken = isTaken
  }

  static queued(window: WeightedSemaphore, bytes: number, onTaken: () => void, onWaitEnded: () => void): Reservation {
    const share = new Reservation(window, bytes, false)
    const waiter = window.wait(bytes)
    share.#stopWaiting = () => waiter.end()
    void waiter.taken.then((isTaken) => {
      onWaitEnded()
      share.#taken(isTaken, onTaken)
    })
    return share
  }

  end(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    if (this.isTaken) this.#window.release(this.#bytes)
    else this.#stopWaiting?.()
  }

  #taken(isTaken: boolean, onTaken: () => void): void {
    this.#stopWaiting = null
    if (!isTaken) return
    // The reservation was granted at the same time as it was cancelled.
    if (this.#isReleased) return this.#window.release(this.#bytes)
    this.isTaken = true
    onTaken()
  }
}
