// Deadlines for reading request bodies. Every request with a body sets a deadline, but almost none expire. They are
// therefore kept in a linked list, which makes insertion and removal cheap. A single timer is set for the earliest
// deadline. It may fire slightly late, and a body that arrives before it fires is still accepted.

export abstract class Deadline {
  atMs: number
  previous: Deadline | null = null
  next: Deadline | null = null

  constructor(atMs: number) {
    this.atMs = atMs
  }

  abstract expire(): void
}

/** The sentinel node of the list, which avoids a special case for the first entry. */
class Head extends Deadline {
  override expire(): void {}
}

export class DeadlineList {
  readonly #head = new Head(0)
  #timer: ReturnType<typeof setTimeout> | null = null
  #timerAtMs = Number.POSITIVE_INFINITY

  add(deadline: Deadline): void {
    const { next } = this.#head
    deadline.previous = this.#head
    deadline.next = next
    if (next !== null) next.previous = deadline
    this.#head.next = deadline
    if (deadline.atMs < this.#timerAtMs) this.#arm(deadline.atMs)
  }

  /** Moves a registered deadline to an earlier time. */
  bringForward(deadline: Deadline, atMs: number): void {
    if (atMs >= deadline.atMs) return
    deadline.atMs = atMs
    if (atMs < this.#timerAtMs) this.#arm(atMs)
  }

  /** Removes a deadline. Does nothing if it has expired or was never added. */
  delete(deadline: Deadline): void {
    const { previous, next } = deadline
    if (previous === null) return
    previous.next = next
    if (next !== null) next.previous = previous
    deadline.previous = null
    deadline.next = null
  }

  *[Symbol.iterator](): Iterator<Deadline> {
    for (let deadline = this.#head.next; deadline !== null; deadline = deadline.next) yield deadline
  }

  #arm(atMs: number): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timerAtMs = atMs
    this.#timer = setTimeout(() => this.#fire(), Math.max(1, atMs - performance.now()))
    this.#timer.unref()
  }

  #fire(): void {
    this.#timer = null
    this.#timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = performance.now()
    let nextMs = Number.POSITIVE_INFINITY
    for (let deadline = this.#head.next; deadline !== null;) {
      const { next, atMs } = deadline
      if (atMs <= nowMs) {
        this.delete(deadline)
        deadline.expire()
      } else if (atMs < nextMs) {
        nextMs = atMs
      }
      deadline = next
    }
    if (nextMs < this.#timerAtMs) this.#arm(nextMs)
  }
}
