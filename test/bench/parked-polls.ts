// Opens thousands of long polls, each on its own socket, and records when each response starts.

const CONNECT_CONCURRENCY = 200

export class PendingLongPolls {
  readonly #wakes: number[] = []
  readonly #count: number
  #sockets: Bun.Socket<undefined>[] = []
  #failure: Error | null = null
  #all: () => void = () => {}

  private constructor(count: number) {
    this.#count = count
  }

  /** Opens `count` long polls. `pollOf` builds the request for each. */
  static async open(port: number, pollOf: (i: number) => Uint8Array, count: number): Promise<PendingLongPolls> {
    const polls = new PendingLongPolls(count)
    for (let opened = 0; opened < count; opened += CONNECT_CONCURRENCY) {
      const wave = Array.from({ length: Math.min(CONNECT_CONCURRENCY, count - opened) }, (_, i) =>
        polls.#park(port, pollOf(opened + i)),
      )
      polls.#sockets.push(...(await Promise.all(wave)))
    }
    return polls
  }

  #park(port: number, poll: Uint8Array): Promise<Bun.Socket<undefined>> {
    let answered = false
    return Bun.connect<undefined>({
      hostname: '127.0.0.1',
      port,
      socket: {
        open: (socket) => void socket.write(poll),
        data: (_, bytes) => {
          if (answered) return
          answered = true
          if (!bytes.includes(' 200 ')) this.#failure = new Error(`a poll was answered: ${bytes.toString()}`)
          this.#wakes.push(performance.now())
          if (this.#wakes.length === this.#count) this.#all()
        },
        error: (_, error) => void (this.#failure = error),
      },
    })
  }

  /** Waits for all responses and returns their arrival times in ascending order. */
  async answered(withinMs: number): Promise<Float64Array> {
    if (this.#wakes.length < this.#count) {
      await new Promise<void>((resolve, reject) => {
        this.#all = resolve
        const late = () =>
          reject(new Error(`${this.#wakes.length} of ${this.#count} polls answered within ${withinMs} ms`))
        setTimeout(late, withinMs).unref()
      })
    }
    if (this.#failure !== null) throw this.#failure
    return new Float64Array(this.#wakes)
  }

  close(): void {
    for (const socket of this.#sockets) socket.end()
    this.#sockets = []
  }
}
