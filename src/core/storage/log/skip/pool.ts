// The memory that the skip indexes of a broker share. Only idle spans are evicted. Otherwise a scan that exceeds the
// budget would evict what the next scan needs first, and every scan would pay for indexing.

import { assert } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { type SkipIndexShape, SpanBuilder } from './span-builder.ts'

const IDLE_MS = 60_000
const EVICTION_INTERVAL_MS = 1_000
/** Eviction stops once the use has fallen to this share of the limit. */
const EVICTION_TARGET_SHARE = 3 / 4

interface SpanHolder {
  evictUsedBefore(ms: number): void
}

export class SkipIndexPool {
  readonly limitBytes: number
  readonly builder: SpanBuilder
  /** The sum of `#heldBytes`. It never exceeds `limitBytes`. */
  #usedBytes = 0
  readonly #heldBytes = new Map<SpanHolder, number>()
  /** True from the rejection of a span until memory is released. */
  #isFull = false
  #nextEvictionMs = -Infinity

  constructor(limitBytes: number, codec: Codec, shape?: SkipIndexShape) {
    this.limitBytes = limitBytes
    this.builder = new SpanBuilder(codec, shape)
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Evicts idle spans if the pool is full. Returns false if it stays full, so that building a span is pointless. */
  makeRoom(nowMs: number): boolean {
    if (this.#isFull && nowMs >= this.#nextEvictionMs) {
      for (const holder of this.#heldBytes.keys()) {
        holder.evictUsedBefore(nowMs - IDLE_MS)
        if (!this.#isFull && this.#usedBytes <= EVICTION_TARGET_SHARE * this.limitBytes) return true
      }
      this.#nextEvictionMs = nowMs + EVICTION_INTERVAL_MS
    }
    return !this.#isFull
  }

  /** Charges a span to its holder. Returns false if it does not fit. */
  tryTake(holder: SpanHolder, bytes: number, nowMs: number): boolean {
    if (bytes > this.limitBytes) return false
    while (this.#usedBytes + bytes > this.limitBytes) {
      this.#isFull = true
      if (!this.makeRoom(nowMs)) return false
    }
    this.#usedBytes += bytes
    this.#heldBytes.set(holder, (this.#heldBytes.get(holder) ?? 0) + bytes)
    return true
  }

  release(holder: SpanHolder, bytes: number): void {
    const leftBytes = (this.#heldBytes.get(holder) ?? 0) - bytes
    assert(leftBytes >= 0, 'a skip index releases only what it has taken')
    if (leftBytes === 0) this.#heldBytes.delete(holder)
    else this.#heldBytes.set(holder, leftBytes)
    this.#usedBytes -= bytes
    this.#isFull = false
  }
}
