// Relays the body of a leader's response to the client in chunks, with backpressure. If this broker shuts down, it ends
// a streamed response after a complete line or event. An event stream client also receives a `drain` event, so that it
// reconnects to another broker.

import type { ResponseWindow } from './response-window.ts'

export interface ResponseRelayListener {
  /** Called when the relay starts waiting for the next chunk. */
  onWait(): void
  /** Called when a chunk or the end of the body arrives. */
  onChunk(): void
  /** Called once when the relay ends. */
  onEnd(): void
}

/** Bun copies whatever it takes from a stream and cannot send, so the rest of a chunk stays in its window. */
const PIECE_BYTES = 64 * 1024
const LINE_FEED = 0x0a
const encoder = new TextEncoder()

export class ResponseRelay {
  readonly readable: ReadableStream<Uint8Array>
  readonly #reader: { read(): Promise<{ done: boolean; value?: Uint8Array | undefined }> }
  readonly #listener: ResponseRelayListener
  readonly #window: ResponseWindow | undefined
  /** The part of the latest chunk that the connection has not taken. */
  #rest: Uint8Array | null = null
  /**
   * Number of consecutive line feeds that mark a boundary in the body: 1 for lines and 2 for events. It is 0 for any
   * other kind of body, which is always relayed completely.
   */
  readonly #terminatorLineFeeds: number
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #trailingLineFeeds = 0
  /** Set once the stream must end at its next boundary. */
  #drainMs: number | null = null
  #hasEnded = false

  constructor(
    body: ReadableStream<Uint8Array>,
    contentType: string,
    window: ResponseWindow | undefined,
    listener: ResponseRelayListener,
  ) {
    this.#window = window
    this.#reader = body.getReader()
    this.#listener = listener
    this.#terminatorLineFeeds = contentType === 'text/event-stream' ? 2 : contentType === 'application/x-ndjson' ? 1 : 0
    this.readable = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => this.#pull(),
      cancel: () => this.#end(),
    })
  }

  stop(drainMs: number): void {
    if (this.#terminatorLineFeeds > 0) this.#drainMs = drainMs
    this.#endIfAtBoundary()
  }

  fail(error: Error): void {
    if (this.#hasEnded) return
    this.#controller.error(error)
    this.#end()
  }

  async #pull(): Promise<void> {
    if (this.#rest !== null) return this.#sendPiece(this.#rest)
    this.#listener.onWait()
    try {
      const { done, value } = await this.#reader.read()
      if (this.#hasEnded) return
      this.#listener.onChunk()
      if (done || value === undefined) return this.#close()
      this.#sendPiece(value)
    } catch (error) {
      this.fail(error instanceof Error ? error : new Error(String(error)))
    }
  }

  #sendPiece(bytes: Uint8Array): void {
    const piece = bytes.subarray(0, PIECE_BYTES)
    this.#rest = piece.length < bytes.length ? bytes.subarray(PIECE_BYTES) : null
    this.#window?.noteProgress(piece.length)
    this.#controller.enqueue(piece)
    this.#countTrailingLineFeeds(piece)
    this.#endIfAtBoundary()
  }

  /** Updates the count of consecutive line feeds at the end of the relayed data. */
  #countTrailingLineFeeds(piece: Uint8Array): void {
    let trailing = 0
    while (trailing < piece.length && trailing < 2 && piece[piece.length - 1 - trailing] === LINE_FEED) trailing++
    this.#trailingLineFeeds = trailing === piece.length ? this.#trailingLineFeeds + trailing : trailing
  }

  #endIfAtBoundary(): void {
    if (this.#drainMs === null || this.#hasEnded || this.#rest !== null) return
    if (this.#trailingLineFeeds < this.#terminatorLineFeeds) return
    if (this.#terminatorLineFeeds === 2) {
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
    this.#rest = null
    this.#listener.onEnd()
  }
}
