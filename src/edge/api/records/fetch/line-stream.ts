// A streaming response that is written line by line. Writes never block, so a fast writer must await `waitForCapacity`.
// If the reader disconnects, `isClosed` becomes true and `onDisconnect` is called once. `onEnd` is called once,
// whichever side ends the response.

import type { AnswersInFlight } from '../../../http/index.ts'

const ROOM_BYTES = 256 * 1024

export class LineStream {
  readonly readable: ReadableStream<Uint8Array>
  isGone = false
  onGone: (() => void) | null = null
  #controller!: ReadableStreamDefaultController<Uint8Array>
  #roomMade: (() => void) | null = null
  #writtenBytes = 0
  readonly #answers: AnswersInFlight
  readonly #onEnd: () => void

  constructor(answers: AnswersInFlight, onEnd: () => void) {
    this.#answers = answers
    this.#onEnd = onEnd
    answers.streamOpened()
    this.readable = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
        },
        pull: () => this.#tellRoom(),
        cancel: () => this.gone(),
      },
      new ByteLengthQueuingStrategy({ highWaterMark: ROOM_BYTES }),
    )
  }

  /** Enqueues `bytes`. The stream takes ownership of them. */
  write(bytes: Uint8Array): void {
    this.#writtenBytes += bytes.length
    if (!this.isGone && bytes.length > 0) this.#controller.enqueue(bytes)
  }

  /** Returns the number of bytes written since the previous call. */
  takeWrittenBytes(): number {
    const bytes = this.#writtenBytes
    this.#writtenBytes = 0
    return bytes
  }

  /**
   * Writes a blank line. It flushes the response headers, which are sent with the first byte, and lets both ends detect
   * a dead connection.
   */
  beat(): void {
    this.write(Uint8Array.of(0x0a))
  }

  /** The number of bytes written that the connection has not yet consumed. */
  get queuedBytes(): number {
    return this.isGone ? 0 : ROOM_BYTES - (this.#controller.desiredSize ?? ROOM_BYTES)
  }

  hasRoom(): Promise<void> | null {
    if (this.isGone || (this.#controller.desiredSize ?? 0) > 0) return null
    return new Promise((resolve) => {
      this.#roomMade = resolve
    })
  }

  close(): void {
    if (this.isGone) return
    this.#end()
    this.#controller.close()
    this.#tellRoom()
  }

  /** Aborts the stream, so that the reader can distinguish the failure from a normal end. */
  fail(error: unknown): void {
    if (this.isGone) return
    this.#end()
    this.#controller.error(error)
    this.#tellRoom()
  }

  /** Handles a disconnect by the reader. Later writes are discarded. */
  gone(): void {
    if (this.isGone) return
    this.#end()
    this.#tellRoom()
    this.onGone?.()
  }

  #end(): void {
    this.isGone = true
    this.#answers.streamClosed()
    this.#onEnd()
  }

  #tellRoom(): void {
    this.#roomMade?.()
    this.#roomMade = null
  }
}
