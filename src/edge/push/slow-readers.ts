// Connections that do not take what they were sent. Each holds some of it in memory, and the sum over all of them is bounded: beyond the
// bound, the connection that has been slow for longest is closed, as `slowMs` would do later anyway.

export interface SlowReader {
  /** Called with every tick of the pulse until the reader is removed. */
  lookAgain(nowMs: number): void
  /** Closes the connection and removes it from the slow readers. */
  letGo(): void
}

export class SlowReaders {
  readonly #bytesMax: number
  /** The bytes that each has held since it became slow, in the order in which they became slow. */
  readonly #bytesOf = new Map<SlowReader, number>()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get count(): number {
    return this.#bytesOf.size
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Counts a reader that has become slow, and closes the slowest ones while all hold too much. */
  add(reader: SlowReader, bytes: number): void {
    this.#bytesOf.set(reader, bytes)
    this.#bytes += bytes
    for (const slowest of this.#bytesOf.keys()) {
      if (this.#bytes <= this.#bytesMax) break
      slowest.letGo()
    }
  }

  /** The reader has taken what it held, or is closed. */
  delete(reader: SlowReader): void {
    this.#bytes -= this.#bytesOf.get(reader) ?? 0
    this.#bytesOf.delete(reader)
  }

  /** Lets each slow reader check how long it has been slow. */
  lookAgain(nowMs: number): void {
    for (const reader of this.#bytesOf.keys()) reader.lookAgain(nowMs)
  }
}
