// Streams HTTP bodies between brokers in chunks. The first chunk is sent immediately and each further chunk only on
// request, so neither broker buffers more than one chunk for a slow reader.

/** Maximum size of a body chunk. It is well below the limit for a peer message. */
export const PIECE_BYTES_MAX = 1 << 20

export type Body = Uint8Array | ReadableStream<Uint8Array>

/** The subset of a stream reader that this module uses. */
interface Reader {
  read(): Promise<{ readonly done: boolean; readonly value?: Uint8Array | undefined }>
  cancel(): Promise<void>
}

/** Splits an outgoing body into chunks. */
export class Source {
  readonly #reader: Reader | null
  #rest: Uint8Array

  constructor(body: Body) {
    const isWhole = body instanceof Uint8Array
    this.#reader = isWhole ? null : body.getReader()
    this.#rest = isWhole ? body : new Uint8Array(0)
  }

  /** Returns the next chunk, or null at the end of the body. */
  async next(): Promise<Uint8Array | null> {
    while (this.#rest.length === 0) {
      const read = await this.#reader?.read()
      if (read?.value === undefined) return null
      this.#rest = read.value
    }
    const piece = this.#rest.subarray(0, PIECE_BYTES_MAX)
    this.#rest = this.#rest.subarray(PIECE_BYTES_MAX)
    return piece
  }

  /** Discards the rest of the body, and ends a read that is in progress. */
  cancel(): void {
    this.#reader?.cancel().catch(() => {})
  }
}

/** Exposes the chunks received from another broker as a `ReadableStream`. */
export class Pieces {
  readonly readable: ReadableStream<Uint8Array>
  #controller!: ReadableStreamDefaultController<Uint8Array>
  /** True while a chunk is expected, so that it is not requested twice. */
  #isDue = true
  #isOver = false

  /** `requestNext` requests the next chunk from the sender. `onCancel` is called if the reader cancels the stream. */
  constructor(ask: () => void, onCancel: () => void) {
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
        },
        pull: () => {
          if (this.#isDue || this.#isOver) return
          this.#isDue = true
          ask()
        },
        cancel: () => {
          this.#isOver = true
          onCancel()
        },
      },
      { highWaterMark: 0 },
    )
  }

  put(bytes: Uint8Array, more: boolean): void {
    if (this.#isOver) return
    this.#isDue = false
    if (bytes.length > 0) this.#controller.enqueue(bytes)
    if (more) return
    this.#isOver = true
    this.#controller.close()
  }

  fail(error: Error): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#controller.error(error)
  }
}
