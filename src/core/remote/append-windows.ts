// How many bytes of forwarded batches may be without an answer, for each broker they go to: the lane they share with replication holds a
// bounded amount, and a leader that is slow holds back what goes to it and nothing else.

import { Budget, limits } from '../base/index.ts'

/** A batch's share of a window: taken at once, or in its turn. */
export interface WindowTurn {
  readonly isTaken: boolean
  /** Gives the share back, or stops waiting for it. */
  end(): void
}

export class AppendWindows {
  readonly #windows = new Map<number, Budget>()

  /** `onTaken` is called later where the share is not taken at once. */
  take(to: number, bytes: number, onTaken: () => void): WindowTurn {
    const window = this.#windowTo(to)
    return window.tryTake(bytes) ? new Share(window, bytes, true) : Share.inTurn(window, bytes, onTaken)
  }

  #windowTo(to: number): Budget {
    let window = this.#windows.get(to)
    if (window === undefined) {
      window = new Budget(`batches forwarded to broker ${to}`, limits.PLACE_APPEND_BYTES_MAX)
      this.#windows.set(to, window)
    }
    return window
  }
}

class Share implements WindowTurn {
  isTaken: boolean
  readonly #window: Budget
  readonly #bytes: number
  #isOver = false
  #stopWaiting: (() => void) | null = null

  constructor(window: Budget, bytes: number, isTaken: boolean) {
    this.#window = window
    this.#bytes = bytes
    this.isTaken = isTaken
  }

  static inTurn(window: Budget, bytes: number, onTaken: () => void): Share {
    const share = new Share(window, bytes, false)
    const turn = window.wait(bytes)
    share.#stopWaiting = () => turn.end()
    void turn.taken.then((isTaken) => share.#taken(isTaken, onTaken))
    return share
  }

  end(): void {
    if (this.#isOver) return
    this.#isOver = true
    if (this.isTaken) this.#window.release(this.#bytes)
    else this.#stopWaiting?.()
  }

  #taken(isTaken: boolean, onTaken: () => void): void {
    this.#stopWaiting = null
    if (!isTaken) return
    // Its turn came in the same moment as its end.
    if (this.#isOver) return this.#window.release(this.#bytes)
    this.isTaken = true
    onTaken()
  }
}
