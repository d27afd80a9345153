// Streams HTTP bodies between brokers in chunks. The first chunk is sent immediately and each further chunk only on
// request, so neither broker buffers more than one chunk for a slow reader.

/** Maximum size of a body chunk. It is well below the limit for a peer message. */
export const BODY_CHUNK_BYTES_MAX = 1 << 20

export type ForwardedBody = Uint8Array | ReadableStream<Uint8Array>

/** The subset of a stream reader that this module uses. */
interface Reader {
  read(): Promise<{ readonly done: boolean; readonly value?: Uint8Array | undefined }>
  cancel(): Promise<void>
}

/** Splits an outgoing body into chunks. */
export class OutgoingBodyChunks {
  readonly #reader: Reader | null
  #rest: Uint8Array

  constructor(body: ForwardedBody) {
    const isBuffer = body instanceof Uint8Array
    this.#reader = isBuffer ? null : body.getReader()
    this.#rest = isBuffer ? body : new Uint8Array(0)
  }

  /** Returns the next chunk, or null at the end of the body. */
  async next(): Promise<Uint8Array | null> {
    while (this.#rest.length === 0) {
      const read = await this.#reader?.read()
      if (read?.value === undefined) return null
      // The stream may reuse its buffer after the next read, which can happen before this chunk is sent.
      this.#rest = new Uint8Array(read.value)
    }
    const piece = this.#rest.subarray(0, BODY_CHUNK_BYTES_MAX)
    this.#rest = this.#rest.subarray(BODY_CHUNK_BYTES_MAX)
    return piece
  }

  /** Discards the rest of the body, and ends a read that is in progress. */
  cancel(): void {
    this.#reader?.cancel().catch(() => {})
  }
}

/** Exposes the chunks received from another broker as a `ReadableStream`. */
export class IncomingBodyChunks {
  readonly readable: ReadableStream<Uint8Array>
  #controller!: ReadableStreamDefaultController<Uint8Array>
  /** True while a chunk is expected, so that it is not requested twice. */
  #isChunkExpected = true
  #isFinished = false

  /** `requestNext` requests the next chunk from the sender. `onCancel` is called if the reader cancels the stream. */
  constructor(requestNext: () => void, onCancel: () => void) {
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
        },
        pull: () => {
          if (this.#isChunkExpected || this.#isFinished) return
          this.#isChunkExpected = true
          requestNext()
        },
        cancel: () => {
          this.#isFinished = true
          onCancel()
        },
      },
      { highWaterMark: 0 },
    )
  }

  put(bytes: Uint8Array, more: boolean): void {
    if (this.#isFinished) return
    this.#isChunkExpected = false
    if (bytes.length > 0) this.#controller.enqueue(bytes)
    if (more) return
    this.#isFinished = true
    this.#controller.close()
  }

  fail(error: Error): void {
    if (this.#isFinished) return
    this.#isFinished = true
    this.#controller.error(error)
  }
}
