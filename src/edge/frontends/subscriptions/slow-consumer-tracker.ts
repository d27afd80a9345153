// Tracks the connections whose clients have not read the data sent to them, so that each can check its `slowMs` timeout.
// The memory pool bounds that data.

export interface SlowConsumerConnection {
  /** Checks the reader's timeout. Called on every heartbeat timer tick until the reader is removed. */
  checkTimeout(nowMs: number): void
}

export class SlowConsumerTracker {
  /** The number of bytes that were buffered for each reader when it became slow. */
  readonly #bufferedBytes = new Map<SlowConsumerConnection, number>()
  #bytes = 0

  get count(): number {
    return this.#bufferedBytes.size
  }

  get bytes(): number {
    return this.#bytes
  }

  add(reader: SlowConsumerConnection, bytes: number): void {
    this.#bufferedBytes.set(reader, bytes)
    this.#bytes += bytes
  }

  /** Removes a reader that has caught up or has been closed. */
  delete(reader: SlowConsumerConnection): void {
    this.#bytes -= this.#bufferedBytes.get(reader) ?? 0
    this.#bufferedBytes.delete(reader)
  }

  /** Checks the timeout of every slow reader. */
  checkTimeouts(nowMs: number): void {
    for (const reader of this.#bufferedBytes.keys()) reader.checkTimeout(nowMs)
  }
}
