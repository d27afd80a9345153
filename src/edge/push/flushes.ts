// Sockets that have messages to send. They are flushed at the end of the current step, so that several messages to one socket share a
// system call, which is most of what a message costs.

export interface Flushed {
  flush(): void
}

export class Flushes {
  readonly #waiting: Flushed[] = []

  /** The socket is flushed at the end of the current step, together with all others. */
  soon(socket: Flushed): void {
    if (this.#waiting.push(socket) === 1) queueMicrotask(() => this.#flush())
  }

  #flush(): void {
    for (const socket of this.#waiting.splice(0)) socket.flush()
  }
}
