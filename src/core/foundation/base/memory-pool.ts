// The memory for records on their way to clients. Every transport follows one rule: a transfer reserves memory before
// it uses it, and holds none while it waits for more.
//
// When memory is short, a pool applies these steps in order:
//
// 1. Transfers take smaller pieces, because they size each piece by `roomBytes`. A piece within the allowance counts as
//    part of its connection, and is never refused.
// 2. A topic that holds little uses the spare share, which large transfers and crowded topics cannot take.
// 3. Other transfers wait. The topics take turns, and the waiters of one topic are served in arrival order. A topic
//    that holds little passes the crowded ones, and may borrow a part of the spare share for that. Large transfers
//    start only as fast as the event loop stays responsive, because each takes several long steps.
// 4. While any transfer waits, the pool closes the clients that have stopped reading or are below the minimum rate.

import { assert } from './assert.ts'
import * as limits from './limits.ts'

const SPARE_SHARE = 1 / 4
/** The part of the spare share that one topic may take, up to `TOPIC_SPARE_BYTES_MAX`. */
const TOPIC_SPARE_SHARE = 1 / 4
const TOPIC_SPARE_BYTES_MAX = 8 << 20
/** The part of the spare share that topics which hold little may borrow for the general share. */
const LENDABLE_SPARE_SHARE = 1 - TOPIC_SPARE_SHARE
/** A very small pool lowers the allowance to this share of its limit. */
const ALLOWANCE_SHARE_MAX = 1 / 64
/** No request is refused after a shorter wait, so its client has left for another reason. */
const GIVE_UP_MS_MIN = 1_500
/** The interval at which a pool with waiters looks for abandoned waits and stalled clients. */
const SWEEP_INTERVAL_MS = 100
/**
 * A waiter above this size starts once timers have fired on time for a share of the time during which they were late. A small
 * request needs many turns of the event loop, and gets them during that rest.
 */
const PACED_BYTES_MIN = 8 << 20
const PACE_TIMER_MS = 10
const PACE_LATE_MS = 4
const PACE_REST_SHARE = 1 / 2
const PACE_MS_MAX = 500

/** The part of the `Clock` port that a pool uses. */
interface PoolClock {
  monotonic(): number
  wakeAt(monotonicMs: number, wake: () => void): unknown
}

interface Waiter {
  readonly reservation: MemoryReservation
  readonly bytes: number
  readonly sinceMs: number
  readonly isAbandoned: () => boolean
  readonly resolve: (isReserved: boolean) => void
}

type Share = 'allowance' | 'general' | 'spare'

export class MemoryPool {
  readonly limitBytes: number
  /** The size up to which a reservation is not counted. */
  readonly allowanceBytes: number
  readonly clock: PoolClock
  /** How long a client may read nothing before it can be closed. */
  readonly stallMs: number
  /** The reservations that clients are reading, oldest first. */
  readonly lent = new Set<MemoryReservation>()
  /**
   * Invariant: each share stays within its limit. A transfer that exceeds the whole general share gets that share
   * alone. A topic that holds little may move a part of the spare share to the general one, and `MemoryReservation.split`
   * describes the only other exception.
   */
  readonly #used = { general: 0, spare: 0 }
  readonly #spareBytesMax: number
  /** A topic that holds more than this is crowded. */
  readonly #topicSpareBytesMax: number
  readonly #bytesByTopic = new Map<string, number>()
  /** The first topic has the next turn. No set is empty. */
  readonly #waiters = new Map<string, Set<Waiter>>()
  #gaveUpAtMs = -Infinity
  #isSweepScheduled = false
  #isPacing = false
  /** For how long timers must still fire on time before a large waiter starts, and when the latest one has started. */
  #restMs = 0
  #pacedAtMs = -Infinity

  constructor(limitBytes: number, clock: PoolClock, stallMs = Infinity) {
    this.limitBytes = limitBytes
    this.allowanceBytes = Math.min(limits.TRANSFER_ALLOWANCE_BYTES, Math.floor(limitBytes * ALLOWANCE_SHARE_MAX))
    this.clock = clock
    this.stallMs = stallMs
    this.#spareBytesMax = Math.floor(limitBytes * SPARE_SHARE)
    this.#topicSpareBytesMax = Math.min(TOPIC_SPARE_BYTES_MAX, this.#spareBytesMax * TOPIC_SPARE_SHARE)
  }

  get usedBytes(): number {
    return this.#used.general + this.#used.spare
  }

  /** The use that metrics report. An overloaded pool counts as full, although its spare share may be free. */
  get reportedBytes(): number {
    return Math.max(this.usedBytes, this.isOverloaded ? this.limitBytes : 0)
  }

  /**
   * Whether transfers wait, and one has waited for longer than `stallMs` or has given up within that time. Other waits are
   * how healthy readers take turns.
   */
  get isOverloaded(): boolean {
    const dueSinceMs = this.clock.monotonic() - this.stallMs
    return this.#waiters.values().some(([oldest]) => oldest.sinceMs < dueSinceMs || this.#gaveUpAtMs > dueSinceMs)
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0
  }

  /** Creates an empty reservation for a transfer of `topic`. */
  reserve(topic: string): MemoryReservation {
    return new MemoryReservation(this, topic)
  }

  // --- For `MemoryReservation` ---

  /** Returns the largest size that a reservation can have in the general share. A newcomer passes no waiter. */
  generalRoomFor({ share, bytes }: MemoryReservation, hasTurn = false): number {
    if (share !== 'general' && this.hasWaiters && !hasTurn) return 0
    const othersBytes = this.#used.general - (share === 'general' ? bytes : 0)
    return othersBytes === 0 ? Infinity : this.limitBytes - this.#spareBytesMax - othersBytes
  }

  spareRoomFor({ share, bytes, topic }: MemoryReservation): number {
    const topicBytes = (this.#bytesByTopic.get(topic) ?? 0) - (share === 'allowance' ? 0 : bytes)
    const freeBytes = this.#spareBytesMax - this.#lentSpareBytes - this.#used.spare + (share === 'spare' ? bytes : 0)
    return Math.floor(Math.min(this.#topicSpareBytesMax - topicBytes, freeBytes))
  }

  /** A transfer that exceeds the general share by more than the lendable bytes runs alone, and has borrowed nothing. */
  get #lentSpareBytes(): number {
    const excessBytes = this.#used.general - (this.limitBytes - this.#spareBytesMax)
    return excessBytes > this.#spareBytesMax * LENDABLE_SPARE_SHARE ? 0 : Math.max(0, excessBytes)
  }

  #fitsWithLoan(bytes: number): boolean {
    const keptBytes = Math.max(this.#used.spare, this.#spareBytesMax * (1 - LENDABLE_SPARE_SHARE))
    return this.#used.general + bytes <= this.limitBytes - keptBytes
  }

  /** Changes the size and the share of a reservation. It admits no waiter. */
  assign(reservation: MemoryReservation, share: Share, bytes: number): void {
    this.#count(reservation, -reservation.bytes)
    reservation.share = share
    reservation.bytes = bytes
    this.#count(reservation, bytes)
  }

  enqueue(waiter: Waiter): void {
    this.#waiters.getOrInsertComputed(waiter.reservation.topic, () => new Set()).add(waiter)
    this.admitWaiters()
    this.#scheduleSweep()
  }

  admitWaiters(mayStartLarge = false): void {
    let isBlocked = false
    let mayPass = true
    // A topic that is served moves to the end of the map, where this loop reaches it again.
    for (const [topic, waiters] of this.#waiters) {
      const [waiter] = waiters
      const { reservation, bytes } = waiter
      const isPaced = bytes > PACED_BYTES_MIN
      if (isPaced) this.#pace()
      const mayStart = !isPaced || mayStartLarge
      isBlocked ||= !mayStart || bytes > this.generalRoomFor(reservation, true)
      const isSpare = isBlocked && bytes <= this.spareRoomFor(reservation)
      if (isBlocked && !isSpare) {
        // Only a crowded topic is passed. It cannot starve, because it gets no more memory until it holds little again.
        if ((this.#bytesByTopic.get(topic) ?? 0) > this.#topicSpareBytesMax) continue
        mayPass &&= mayStart && this.#fitsWithLoan(bytes)
        if (!mayPass) continue
      }
      this.assign(reservation, isSpare ? 'spare' : 'general', bytes)
      waiters.delete(waiter)
      this.#waiters.delete(topic)
      if (waiters.size > 0) this.#waiters.set(topic, waiters)
      waiter.resolve(true)
      if (!isPaced) continue
      mayStartLarge = false
      this.#pacedAtMs = this.clock.monotonic()
    }
  }

  /** Measures how late timers fire for as long as a large transfer waits, and starts such transfers one at a time. */
  #pace(): void {
    if (this.#isPacing) return
    this.#isPacing = true
    const dueAtMs = this.clock.monotonic() + PACE_TIMER_MS
    this.clock.wakeAt(dueAtMs, () => {
      const nowMs = this.clock.monotonic()
      const lateMs = nowMs - dueAtMs
      const restMs = this.#restMs + (PACE_TIMER_MS + lateMs) * (lateMs > PACE_LATE_MS ? PACE_REST_SHARE : -1)
      this.#restMs = Math.max(0, Math.min(restMs, PACE_MS_MAX))
      this.#isPacing = false
      this.admitWaiters(restMs <= 0 || nowMs >= this.#pacedAtMs + PACE_MS_MAX)
    })
  }

  #count({ share, topic }: MemoryReservation, bytes: number): void {
    if (share === 'allowance') return
    this.#used[share] += bytes
    const topicBytes = (this.#bytesByTopic.get(topic) ?? 0) + bytes
    assert(topicBytes >= 0, 'a topic returns only the memory that it has reserved')
    if (topicBytes === 0) this.#bytesByTopic.delete(topic)
    else this.#bytesByTopic.set(topic, topicBytes)
  }

  #scheduleSweep(): void {
    if (this.#isSweepScheduled || !this.hasWaiters) return
    this.#isSweepScheduled = true
    this.clock.wakeAt(this.clock.monotonic() + SWEEP_INTERVAL_MS, () => {
      this.#isSweepScheduled = false
      this.#endAbandonedWaits()
      this.#closeStalledClients()
      this.#scheduleSweep()
    })
  }

  #endAbandonedWaits(): void {
    const nowMs = this.clock.monotonic()
    for (const [topic, waiters] of this.#waiters) {
      for (const waiter of waiters) {
        if (!waiter.isAbandoned()) continue
        waiters.delete(waiter)
        waiter.resolve(false)
        if (nowMs - waiter.sinceMs >= GIVE_UP_MS_MIN) this.#gaveUpAtMs = nowMs
      }
      if (waiters.size === 0) this.#waiters.delete(topic)
    }
    this.admitWaiters()
  }

  /** Closing the readers of a shared copy frees nothing unless all of them are overdue. */
  #closeStalledClients(): void {
    const nowMs = this.clock.monotonic()
    for (const { readers } of this.lent) {
      const next = this.#waiters.values().next().value?.values().next().value
      // A large waiter that fits is only waiting for the event loop.
      if (next === undefined || next.bytes <= this.generalRoomFor(next.reservation, true)) return
      if (readers!.values().every(({ dueAtMs }) => dueAtMs <= nowMs)) for (const reader of readers!) reader.evict()
    }
  }
}

/** The memory of one transfer. Its owner must call `release`, unless it has lent the reservation to a reader. */
export class MemoryReservation {
  readonly pool: MemoryPool
  /** It may change only while the reservation is empty and is not waiting. */
  topic: string
  /** Only the pool changes the size and the share. */
  bytes = 0
  share: Share = 'allowance'
  readers: Set<MemoryReader> | null = null

  constructor(pool: MemoryPool, topic: string) {
    this.pool = pool
    this.topic = topic
  }

  /** The largest size for which `tryGrow` succeeds now. */
  get roomBytes(): number {
    const { pool } = this
    const generalBytes = pool.generalRoomFor(this)
    // Every read asks, and the spare share matters only in a crowded pool.
    const spareBytes = generalBytes >= TOPIC_SPARE_BYTES_MAX ? 0 : pool.spareRoomFor(this)
    return Math.max(this.bytes, pool.allowanceBytes, generalBytes, spareBytes)
  }

  /** Raises the size to at least `bytes`. Returns false and changes nothing if the memory is not available now. */
  tryGrow(bytes: number): boolean {
    const { pool } = this
    if (bytes <= this.bytes) return true
    if (bytes <= pool.allowanceBytes) this.bytes = bytes
    else if (bytes <= pool.generalRoomFor(this)) pool.assign(this, 'general', bytes)
    else if (bytes <= pool.spareRoomFor(this)) pool.assign(this, 'spare', bytes)
    return this.bytes === bytes
  }

  /** Like `tryGrow`, but also lowers the size. */
  tryResize(bytes: number): boolean {
    this.shrink(bytes)
    return this.tryGrow(bytes)
  }

  /** Lowers the size to at most `bytes`. */
  shrink(bytes: number): void {
    if (bytes >= this.bytes) return
    const { pool, share } = this
    pool.assign(this, bytes <= pool.allowanceBytes ? 'allowance' : share, bytes)
    if (share !== 'allowance' && pool.hasWaiters) pool.admitWaiters()
  }

  release(): void {
    this.shrink(0)
  }

  /**
   * Releases the reservation, and waits for its turn to have `bytes`. The caller must have dropped what the reservation
   * covered. Resolves to false soon after `isAbandoned` returns true.
   */
  wait(bytes: number, isAbandoned: () => boolean): Promise<boolean> {
    this.release()
    if (this.tryGrow(bytes)) return Promise.resolve(true)
    const sinceMs = this.pool.clock.monotonic()
    return new Promise((resolve) => this.pool.enqueue({ reservation: this, bytes, sinceMs, isAbandoned, resolve }))
  }

  /**
   * Moves `bytes` into a new reservation, for a buffer that outlives the work that has produced it. If this reservation
   * is smaller, the rest is counted even above the limit. That is for an encoding that has exceeded its estimate and
   * cannot be undone, such as that of a leased job which consists of escapes.
   */
  split(bytes: number): MemoryReservation {
    const { pool } = this
    const part = pool.reserve(this.topic)
    if (bytes <= pool.allowanceBytes) return part
    const share = this.tryGrow(bytes) ? this.share : 'general'
    const leftBytes = Math.max(0, this.bytes - bytes)
    pool.assign(this, leftBytes <= pool.allowanceBytes ? 'allowance' : this.share, leftBytes)
    pool.assign(part, share, bytes)
    return part
  }

  /**
   * Adds a client that reads the reserved memory. The reservation is released when its last reader ends. The pool calls
   * `close` if the client is too slow while others wait, and `close` must drop the client's reference to the memory.
   */
  lend(close: () => void): MemoryReader {
    const reader = new MemoryReader(this, close)
    this.readers ??= new Set()
    this.readers.add(reader)
    if (this.share !== 'allowance') this.pool.lent.add(this)
    return reader
  }
}

/** A client that has yet to read reserved memory. */
export class MemoryReader {
  /** The time from which the client may be closed. Each byte that it reads postpones this at the minimum rate. */
  dueAtMs: number
  readonly #reservation: MemoryReservation
  readonly #close: () => void

  constructor(reservation: MemoryReservation, close: () => void) {
    this.#reservation = reservation
    this.#close = close
    this.dueAtMs = reservation.pool.clock.monotonic() + reservation.pool.stallMs
  }

  noteProgress(bytes: number): void {
    const { clock, stallMs } = this.#reservation.pool
    const nowMs = clock.monotonic()
    const earnedMs = (1_000 * bytes) / limits.TRANSFER_BYTES_PER_S_MIN
    // A client does not have to make up for a pause during which nobody waited.
    this.dueAtMs = Math.min(nowMs + stallMs, Math.max(nowMs, this.dueAtMs) + earnedMs)
  }

  /** Does nothing if the reader has already ended. */
  end(): void {
    const reservation = this.#reservation
    if (!reservation.readers!.delete(this) || reservation.readers!.size > 0) return
    reservation.pool.lent.delete(reservation)
    reservation.release()
  }

  evict(): void {
    this.#close()
    this.end()
  }
}
