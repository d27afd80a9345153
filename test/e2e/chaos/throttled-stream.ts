// One direction of a proxied connection. Forwards bytes in order, with the delay and bandwidth limit of the link. If
// the link is blocked, bytes are buffered and delivered after it is unblocked, as with TCP.

import type { Socket } from 'node:net'

export interface LinkConditions {
  readonly isHeld: boolean
  readonly delayMs: number
  readonly bytesPerMs: number
}

/** If more than this many bytes are buffered, the stream stops reading from the sender. */
const BUFFERED_BYTES_MAX = 1 << 20

export class ThrottledStream {
  readonly #from: Socket
  readonly #to: Socket
  readonly #weather: () => LinkConditions
  readonly #waiting: { chunk: Buffer; atMs: number }[] = []
  #waitingBytes = 0
  /** Time at which the last buffered byte will have been transmitted. */
  #busyUntilMs = 0
  #timer: ReturnType<typeof setTimeout> | null = null

  constructor(from: Socket, to: Socket, weather: () => LinkConditions) {
    this.#from = from
    this.#to = to
    this.#weather = weather
  }

  push(chunk: Buffer): void {
    const { isHeld, delayMs, bytesPerMs } = this.#weather()
    if (this.#waiting.length === 0 && !isHeld && delayMs === 0 && bytesPerMs === Infinity) {
      if (!this.#to.write(chunk)) this.#awaitDrain()
      return
    }
    const nowMs = performance.now()
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + chunk.length / bytesPerMs
    this.#waiting.push({ chunk, atMs: this.#busyUntilMs + delayMs })
    this.#waitingBytes += chunk.length
    if (this.#waitingBytes > BUFFERED_BYTES_MAX) this.#from.pause()
    this.#send()
  }

  /** Reschedules the buffered chunks after the link conditions have changed. */
  changed(): void {
    this.#busyUntilMs = 0
    const { delayMs } = this.#weather()
    const latestMs = performance.now() + delayMs
    for (const waiting of this.#waiting) waiting.atMs = Math.min(waiting.atMs, latestMs)
    this.#send()
  }

  end(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#waiting.length = 0
  }

  #send(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    if (this.#weather().isHeld) return
    const nowMs = performance.now()
    while (this.#waiting.length > 0 && this.#waiting[0].atMs <= nowMs) {
      const { chunk } = this.#waiting.shift()!
      this.#waitingBytes -= chunk.length
      this.#to.write(chunk)
    }
    if (this.#waitingBytes <= BUFFERED_BYTES_MAX && this.#from.isPaused()) this.#from.resume()
    if (this.#waiting.length > 0) this.#timer = setTimeout(() => this.#send(), this.#waiting[0].atMs - nowMs)
  }

  #awaitDrain(): void {
    this.#from.pause()
    this.#to.once('drain', () => this.#from.resume())
  }
}
