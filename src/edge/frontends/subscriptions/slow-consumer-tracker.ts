// Tracks connections whose clients are not reading the data sent to them, and limits the total memory buffered for
// those connections. If the limit is exceeded, it closes the connection that became slow first, without waiting for the
// `slowMs` timeout.

import { WeightedSemaphore } from '../../../core/foundation/base/index.ts'

export interface SlowConsumerConnection {
  /** Checks the reader's timeout. Called on every heartbeat timer tick until the reader is removed. */
  checkTimeout(nowMs: number): void
  /** Closes the connection and removes it from the tracker. */
  disconnect(): void
}

export class SlowConsumerTracker {
  /**
   * The part of the limit for events with a large record. Such an event makes every reader slow for a moment, so it waits
   * for room instead of closing the connections that are still receiving theirs.
   */
  readonly largeEvents: WeightedSemaphore
  readonly #bytesMax: number
  /**
   * The number of bytes that were buffered for each reader when it became slow. Readers are in the order in which they
   * became slow.
   */
  readonly #bufferedBytes = new Map<SlowConsumerConnection, number>()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
    this.largeEvents = new WeightedSemaphore('large events', bytesMax / 2)
  }

  get count(): number {
    return this.#bufferedBytes.size
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * Adds a reader that has become slow, then disconnects the oldest slow readers until the total is within the limit.
   * The new reader stays, because one record may exceed the limit.
   */
  add(reader: SlowConsumerConnection, bytes: number): void {
    this.#bufferedBytes.set(reader, bytes)
    this.#bytes += bytes
    for (const oldest of this.#bufferedBytes.keys()) {
      if (this.#bytes <= this.#bytesMax || oldest === reader) break
      oldest.disconnect()
    }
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
