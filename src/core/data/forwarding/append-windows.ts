// Limits the unacknowledged bytes of forwarded batches per destination broker. The channel shared with replication has
// a bounded buffer, and a slow leader must delay only its own batches. Large batches have a separate window, because
// each would otherwise stop all small ones until it is committed.

import { WeightedSemaphore, limits } from '../../foundation/base/index.ts'

/** A batch's reservation in a send window. It is granted immediately or in FIFO order. */
export interface SendWindowReservation {
  readonly isTaken: boolean
  /** Releases the reservation, or cancels the wait for it. */
  end(): void
}

export class AppendSendWindows {
  readonly #windows = new Map<number, WeightedSemaphore>()
  readonly #largeBatchWindows = new Map<number, WeightedSemaphore>()

  /**
   * Reserves bytes in the window of broker `to`. If the reservation has to wait, `onTaken` is called when it is
   * granted.
   */
  take(to: number, bytes: number, onTaken: () => void): SendWindowReservation {
    const window = this.#windowFor(to, bytes)
    return window.tryTake(bytes) ? new Reservation(window, bytes, true) : Reservation.queued(window, bytes, onTaken)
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

  static queued(window: WeightedSemaphore, bytes: number, onTaken: () => void): Reservation {
    const share = new Reservation(window, bytes, false)
    const waiter = window.wait(bytes)
    share.#stopWaiting = () => waiter.end()
    void waiter.taken.then((isTaken) => share.#taken(isTaken, onTaken))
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
