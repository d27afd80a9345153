// Defers socket flushes to a microtask, so that several messages to one socket share a system call. The system call is
// most of the cost of sending a message.

export interface Flushable {
  flush(): void
}

export class SocketFlushScheduler {
  readonly #waiting: Flushable[] = []

  /** Schedules the socket to be flushed in the next microtask, together with all other waiting sockets. */
  schedule(socket: Flushable): void {
    if (this.#waiting.push(socket) === 1) queueMicrotask(() => this.#flush())
  }

  #flush(): void {
    for (const socket of this.#waiting.splice(0)) socket.flush()
  }
}
