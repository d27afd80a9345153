// The body of a leader's answer as it is passed to the client: a piece at a time, as fast as the client takes it. When this broker
// stops, a stream ends where a line or an event does, and a reader of events is told to come back elsewhere.

export interface RelayListener {
  /** A piece is waited for. */
  waits(): void
  /** It came. */
  goesOn(): void
  /** Called once. */
  ended(): void
}

const LINE_FEED = 0x0a
const encoder = new TextEncoder()

export class Relay {
  readonly readable: ReadableStream<Uint8Array>
  readonly #reader: { read(): Promise<{ done: boolean; value?: Uint8Array | undefined }> }
  readonly #listener: RelayListener
  /** How many line feeds end a line or an event; 0: the body is neither, and is passed on to its end. */
  readonly #feedsAtEnd: number
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #feeds = 0
  #isStopping = false
  #drainMs = 0
  #hasEnded = false

  constructor(body: ReadableStream<Uint8Array>, contentType: string, listener: RelayListener) {
    this.#reader = body.getReader()
    this.#listener = listener
    this.#feedsAtEnd = contentType === 'text/event-stream' ? 2 : contentType === 'application/x-ndjson' ? 1 : 0
    this.readable = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => this.#pull(),
      cancel: () => this.#end(),
    })
  }

  stop(drainMs: number): void {
    this.#isStopping = this.#feedsAtEnd > 0
    this.#drainMs = drainMs
    this.#endIfWhole()
  }

  fail(error: Error): void {
    if (this.#hasEnded) return
    this.#controller.error(error)
    this.#end()
  }

  async #pull(): Promise<void> {
    this.#listener.waits()
    try {
      const { done, value } = await this.#reader.read()
      if (this.#hasEnded) return
      this.#listener.goesOn()
      if (done || value === undefined) return this.#close()
      this.#controller.enqueue(value)
      this.#count(value)
      this.#endIfWhole()
    } catch (error) {
      this.fail(error instanceof Error ? error : new Error(String(error)))
    }
  }

  /** How many line feeds the body ends with so far. */
  #count(piece: Uint8Array): void {
    let trailing = 0
    while (trailing < piece.length && trailing < 2 && piece[piece.length - 1 - trailing] === LINE_FEED) trailing++
    this.#feeds = trailing === piece.length ? this.#feeds + trailing : trailing
  }

  #endIfWhole(): void {
    if (!this.#isStopping || this.#hasEnded || this.#feeds < this.#feedsAtEnd) return
    if (this.#feedsAtEnd === 2) {
      const data = JSON.stringify({ type: 'drain', afterMs: this.#drainMs })
      this.#controller.enqueue(encoder.encode(`event: drain\ndata: ${data}\n\n`))
    }
    this.#close()
  }

  #close(): void {
    this.#controller.close()
    this.#end()
  }

  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#listener.ended()
  }
}
