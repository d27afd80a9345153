// An answer that grows line by line. Writing never blocks; a writer that could outrun its reader waits for `hasRoom`. When
// the reader has gone, `isGone` is true and `onGone` is called once. `onEnd` is called once whichever side ends the answer.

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

  /** `bytes` are the stream's from here on. */
  write(bytes: Uint8Array): void {
    this.#writtenBytes += bytes.length
    if (!this.isGone && bytes.length > 0) this.#controller.enqueue(bytes)
  }

  /** Since this was last asked. */
  takeWrittenBytes(): number {
    const bytes = this.#writtenBytes
    this.#writtenBytes = 0
    return bytes
  }

  /** A blank line: the head of an answer leaves with its first byte, and both ends see that the other is there. */
  beat(): void {
    this.write(Uint8Array.of(0x0a))
  }

  /** Written, and not taken by the connection. */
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

  /** Breaks off, so that the reader sees that this was not the end. */
  fail(error: unknown): void {
    if (this.isGone) return
    this.#end()
    this.#controller.error(error)
    this.#tellRoom()
  }

  /** The reader has gone: nothing more is written. */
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
