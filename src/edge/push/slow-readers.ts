// Tracks connections whose clients are not reading the data sent to them, and limits the total memory buffered for
// them. If the limit is exceeded, the connection that has been slow the longest is closed, without waiting for its
// `slowMs` timeout.

export interface SlowReader {
  /** Checks the reader's timeout. Called on every heartbeat timer tick until the reader is removed. */
  lookAgain(nowMs: number): void
  /** Closes the connection and removes it from the tracker. */
  letGo(): void
}

export class SlowReaders {
  readonly #bytesMax: number
  /** Bytes buffered for each reader at the time it became slow, oldest first. */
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

  /**
   * Adds a reader that has become slow, then disconnects the oldest slow readers until the total is within the limit.
   */
  add(reader: SlowReader, bytes: number): void {
    this.#bytesOf.set(reader, bytes)
    this.#bytes += bytes
    for (const slowest of this.#bytesOf.keys()) {
      if (this.#bytes <= this.#bytesMax) break
      slowest.letGo()
    }
  }

  /** Removes a reader that has caught up or has been closed. */
  delete(reader: SlowReader): void {
    this.#bytes -= this.#bytesOf.get(reader) ?? 0
    this.#bytesOf.delete(reader)
  }

  /** Checks the timeout of every slow reader. */
  lookAgain(nowMs: number): void {
    for (const reader of this.#bytesOf.keys()) reader.lookAgain(nowMs)
  }
}
