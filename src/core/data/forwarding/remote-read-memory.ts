// Bounds the batches that the streaming fetches of this broker have received but not read. An idle fetch uses none of
// this memory.
//
// A fetch reads ahead in a backlog only while there is room to keep the batches. Otherwise it waits until its session
// demands them. The leader can send batches again, so a demand never waits for this memory: the fetch whose batches have
// been unread for the longest time drops them, and requests them again when its reader continues. A reader that has
// stalled, or that waits for other memory, therefore holds nothing that others need.

import { assert, limits } from '../../foundation/base/index.ts'
import type { TopicImage } from '../../cluster/metadata/index.ts'

/** Batches are kept for at least this long, so that two readers cannot keep evicting each other's. */
export const UNREAD_MS_MIN = 100
/** Only small arrivals may use this last share of the memory. */
const SMALL_SHARE = 1 / 8
const SMALL_BYTES_MAX = 16 * 1024
/** Reading ahead stops at this share of the memory, which is below the share at which paused fetches end. */
const READ_AHEAD_SHARE = 3 / 8
/** Batches that have been unread for this long give way to those that another fetch reads ahead. */
const STALLED_MS = 10_000

export interface RemoteReadBuffer {
  /** Drops all batches, and reports the new size with `resize`. */
  shed(): void
}

export class RemoteReadMemory {
  readonly limitBytes: number
  /** The number of fetches that have not ended. */
  fetchCount = 0
  /** The estimated size of the batches that leaders have been asked for, and that have not arrived. */
  expectedBytes = 0
  readonly #batchBytes = new WeakMap<TopicImage, number>()
  /** The buffers that have batches, ordered by the time at which their readers last advanced. */
  readonly #buffers = new Map<RemoteReadBuffer, { bytes: number; readonly unreadSinceMs: number }>()
  readonly #nowMs: () => number
  /** Invariant: it exceeds the limit only if it is the size of a single arrival. */
  #usedBytes = 0

  constructor(limitBytes: number, nowMs: () => number) {
    this.limitBytes = limitBytes
    this.#nowMs = nowMs
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Estimates what a leader sends for `creditBytes`. It can exceed the credit by one batch. */
  estimateArrivals(topic: TopicImage, creditBytes: number): number {
    return creditBytes <= 0 ? 0 : creditBytes + (this.#batchBytes.get(topic) ?? limits.PLACE_CREDIT_BYTES_MAX)
  }

  noteBatchSize(topic: TopicImage, bytes: number): void {
    this.#batchBytes.set(topic, bytes)
  }

  /** Makes room for `bytes` that no reader needs yet. Returns false if `buffer` must not ask for them. */
  makeRoomAhead(buffer: RemoteReadBuffer, bytes: number): boolean {
    const fits = (): boolean => this.#usedBytes + this.expectedBytes + bytes <= READ_AHEAD_SHARE * this.limitBytes
    return this.#shedUntil(fits, buffer, STALLED_MS)
  }

  /** Makes room for batches that have arrived for `buffer`. Returns false if they must be dropped. */
  makeRoom(buffer: RemoteReadBuffer, bytes: number): boolean {
    const bytesMax = this.limitBytes * (bytes <= SMALL_BYTES_MAX ? 1 : 1 - SMALL_SHARE)
    const fits = (): boolean => this.#usedBytes === 0 || this.#usedBytes + bytes <= bytesMax
    return this.#shedUntil(fits, buffer, UNREAD_MS_MIN)
  }

  #shedUntil(fits: () => boolean, spared: RemoteReadBuffer, unreadMsMin: number): boolean {
    for (const [oldest, { unreadSinceMs }] of this.#buffers) {
      if (fits() || this.#nowMs() - unreadSinceMs < unreadMsMin) break
      if (oldest !== spared) oldest.shed()
    }
    return fits()
  }

  /** Records the size of a buffer. A smaller size shows that its reader has advanced. */
  resize(buffer: RemoteReadBuffer, bytes: number): void {
    const known = this.#buffers.get(buffer)
    this.#usedBytes += bytes - (known?.bytes ?? 0)
    assert(this.#usedBytes >= 0, 'a fetch returns only the memory that it has used')
    if (known !== undefined && bytes >= known.bytes) return void (known.bytes = bytes)
    this.#buffers.delete(buffer)
    if (bytes > 0) this.#buffers.set(buffer, { bytes, unreadSinceMs: this.#nowMs() })
  }
}
