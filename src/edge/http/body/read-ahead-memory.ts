// Bounds what Bun buffers for the request bodies that the broker is not reading at the moment. Bun keeps reading such a
// body until it holds about 1 MiB, and does not report that. Only rejecting the request prevents it, so these buffers may
// exceed their budget for as long as the process has memory to spare.

import { borrowableBytesOf, type ResidentMemory } from '../../operations/index.ts'

/** Bun's limit, and the last read that passes it. */
const READ_AHEAD_BYTES = 1280 * 1024
/** Even a host with plenty of memory lends only this much, which is enough for about 400 bodies. */
const BORROWED_BYTES_MAX = 512 * 1024 * 1024
/** After this time, a buffer has filled and is part of the resident memory, or its client is not sending. */
const FILL_MS = 10_000

export class ReadAheadMemory {
  readonly #budgetBytes: number
  readonly #host: ResidentMemory | undefined
  /** The buffers that may still be filling, oldest first. Invariant: `#usedBytes` is their sum. */
  readonly #buffers = new Map<object, { readonly bytes: number; readonly untilMs: number }>()
  #usedBytes = 0

  /** Without a host, all memory counts as free. */
  constructor(budgetBytes: number, host?: ResidentMemory) {
    this.#budgetBytes = budgetBytes
    this.#host = host
    host?.borrowers.add(() => this.#borrowedBytes)
  }

  get #borrowedBytes(): number {
    this.#forgetFilled()
    return Math.max(0, this.#usedBytes - this.#budgetBytes)
  }

  /** Counts the buffer of a body that has at most `bytes` left, until `delete`. Returns false if there is no room. */
  tryAdd(body: object, bytes = Infinity): boolean {
    this.#forgetFilled()
    const buffer = { bytes: Math.min(bytes, READ_AHEAD_BYTES), untilMs: performance.now() + FILL_MS }
    const totalBytes = this.#usedBytes + buffer.bytes
    if (totalBytes > this.#budgetBytes && totalBytes > Math.min(BORROWED_BYTES_MAX, this.#freeBytes)) return false
    this.#buffers.set(body, buffer)
    this.#usedBytes += buffer.bytes
    return true
  }

  delete(body: object): void {
    this.#usedBytes -= this.#buffers.get(body)?.bytes ?? 0
    this.#buffers.delete(body)
  }

  #forgetFilled(): void {
    const nowMs = performance.now()
    for (const [oldest, { untilMs }] of this.#buffers) {
      if (untilMs > nowMs) break
      this.delete(oldest)
    }
  }

  /** The free memory that no other budget has borrowed. */
  get #freeBytes(): number {
    return this.#host === undefined ? Infinity : borrowableBytesOf(this.#host) + this.#borrowedBytes
  }
}
