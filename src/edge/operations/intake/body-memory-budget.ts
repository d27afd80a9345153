// Limits the memory of request bodies, from the start of reading until the response. At the limit, reading stops, and a
// request that waits too long is rejected without effect. That costs one producer a retry, whereas running out of
// memory would affect every client.
//
// Part of the budget is reserved for small bodies. Otherwise a few stalled large bodies could occupy all of it until
// their deadlines, and many quick small requests would be rejected. A large body that has stalled, or is below the
// minimum rate, keeps its memory only while no other request needs it. All other bodies keep it, so a body of any size
// that does not fit beside them takes what it lacks from `SpareBodyMemory`.

import { WeightedSemaphore, limits } from '../../../core/foundation/base/index.ts'
import { type DecoderMemory, DecodingError, Problem } from '../../wire/index.ts'
import { BorrowedBodyMemory } from './borrowed-body-memory.ts'
import { Deadline, type DeadlineList } from './deadlines.ts'
import type { ResidentMemory } from './resident-memory.ts'
import { SpareBodyMemory } from './spare-body-memory.ts'

/** How long a request may wait for body memory. */
const MEMORY_WAIT_MS = 2_000
/**
 * A request body up to this size counts as small and uses the reserved part of the memory budget. The threshold is
 * lowered if that part could not hold `SMALL_BODIES_MIN` such bodies.
 */
const SMALL_BODY_BYTES = 64 * 1024
const SMALL_BODIES_MIN = 8
/** The fraction of the budget that is reserved for small bodies. */
const SMALL_SHARE = 1 / 8
/** How long a client may send nothing before its body can lose its memory. */
export const UPLOAD_STALL_MS = 2_000

const DISPLACED = new Problem(
  'busy',
  'The request body was arriving slowly, and other requests needed its memory. Retry shortly.',
  {},
  'none',
  { connection: 'close' },
)

/** A large body that holds memory while the broker waits for more of it. */
interface ClientWait {
  readonly share: BodyMemoryReservation
  /** The time from which the body counts as stalled or as below the minimum rate. */
  readonly dueAtMs: number
  readonly interrupt: () => void
}

/** A request body that is read chunk by chunk. */
export interface RequestBodyStream {
  /** Resolves to the next chunk, to null at the end, or to a problem. `withinMs` limits each wait for the client. */
  next(withinMs: number): Promise<Uint8Array | null | Problem>
  /** Shortens the deadline of the pending read. */
  shortenDeadline(): void
  /** Discards the rest of the body. Resolves to false if the connection must be closed instead. */
  drain(): Promise<boolean>
}

export class BodyMemoryBudget {
  readonly bytesMax: number
  readonly smallBytesMax: number
  /** The budgets for small bodies and for all others. */
  readonly budgets: readonly [small: WeightedSemaphore, large: WeightedSemaphore]
  readonly spare: SpareBodyMemory
  readonly borrowed: BorrowedBodyMemory
  readonly clientWaits = new Set<ClientWait>()
  /** Windows have their own budget, because a streamed upload keeps its window for as long as it is open. */
  readonly #windows: WeightedSemaphore
  readonly #deadlines: DeadlineList

  constructor(
    deadlines: DeadlineList,
    bytesMax: number = limits.PRODUCE_BYTES_MAX,
    windowBytesMax: number = limits.DECOMPRESSION_BYTES_MAX,
    spareBytesMax = 0,
    host?: ResidentMemory,
  ) {
    this.borrowed = new BorrowedBodyMemory(host)
    this.spare = new SpareBodyMemory(spareBytesMax)
    this.#deadlines = deadlines
    this.bytesMax = bytesMax
    this.#windows = new WeightedSemaphore('decompression windows', windowBytesMax)
    const smallBytes = Math.floor(bytesMax * SMALL_SHARE)
    this.smallBytesMax = Math.min(SMALL_BODY_BYTES, smallBytes / SMALL_BODIES_MIN)
    this.budgets = [
      new WeightedSemaphore('small bodies', smallBytes),
      new WeightedSemaphore('bodies', bytesMax - smallBytes),
    ]
  }

  get usedBytes(): number {
    const [small, large] = this.budgets
    return small.used + large.used + this.spare.usedBytes + this.borrowed.usedBytes
  }

  /** Whether a streamed upload or a WebSocket should wait for its records to be stored before it reads more. */
  get isFull(): boolean {
    return this.budgets[1].isFull || this.budgets[1].hasWaiters
  }

  /**
   * Creates an empty reservation for one request. Its `end` method releases everything that it acquired. If only the
   * body names the topic, `topic` is whatever else tells the request from those of other clients.
   */
  reserve(topic = ''): BodyMemoryReservation {
    return new BodyMemoryReservation(this, topic)
  }

  /**
   * Reserves memory for a request body. Requests are served in arrival order, except that a body that needs to grow its
   * existing reservation goes first. Returns false if the wait times out, or, without `mayQueue`, if another body is
   * already waiting to grow. The caller must then release its reservation. A body larger than the entire budget is admitted
   * when no other body holds memory. The wait also ends with false as soon as `takeSpare` succeeds.
   */
  acquire(
    budget: WeightedSemaphore,
    acquired: number,
    bytes: number,
    takeSpare?: () => boolean,
    mayQueue = false,
  ): boolean | Promise<boolean> {
    if (acquired > 0 ? budget.tryGrow(acquired, bytes) : budget.tryTake(bytes)) return true
    this.#displaceSlowBodies(budget, bytes)
    if (takeSpare?.()) return false
    const growing = acquired > 0 ? budget.waitToGrow(acquired, bytes) : null
    const waiter = growing ?? (acquired === 0 || mayQueue ? budget.wait(bytes) : null)
    if (waiter === null) return false
    const retry = (): void => {
      if (!waiter.isSettled && takeSpare?.()) waiter.end()
    }
    this.spare.retries.add(retry)
    void waiter.taken.then(() => this.spare.retries.delete(retry))
    return this.#waitUntilDeadline(budget, waiter)
  }

  /** Ends overdue bodies, the most overdue first, until `bytes` fit and nobody waits. */
  #displaceSlowBodies(budget: WeightedSemaphore, bytes: number): void {
    if (budget !== this.budgets[1]) return
    const nowMs = performance.now()
    const overdue = [...this.clientWaits].filter(({ dueAtMs }) => dueAtMs <= nowMs)
    for (const wait of overdue.sort((a, b) => a.dueAtMs - b.dueAtMs)) {
      if (!budget.hasWaiters && budget.used + bytes <= budget.limit) return
      this.clientWaits.delete(wait)
      wait.share.end()
      wait.interrupt()
    }
  }

  #waitUntilDeadline(budget: WeightedSemaphore, waiter: ReturnType<WeightedSemaphore['wait']>): Promise<boolean> {
    const deadline = new WaitDeadline(() => {
      this.#displaceSlowBodies(budget, 0)
      waiter.end()
    })
    this.#deadlines.add(deadline)
    void waiter.taken.then(() => this.#deadlines.delete(deadline))
    return waiter.taken
  }

  readonly reserveWindow: DecoderMemory = async (bytes) => {
    const source = [this.#windows, this.borrowed].find((memory) => memory.tryTake(bytes))
    if (source !== undefined) return () => source.release(bytes)
    if (await this.acquire(this.#windows, 0, bytes)) return () => this.#windows.release(bytes)
    const bytesMax = this.#windows.limit
    const detail = `The broker has reached its limit of ${bytesMax} bytes for decompression. Retry shortly, or use gzip.`
    throw new DecodingError(new Problem('busy', detail, { bytesMax }))
  }

  refusal(): Problem {
    const { bytesMax } = this
    return new Problem(
      'busy',
      `The broker has reached its limit of ${bytesMax} bytes of request bodies in flight. The request had no ` +
        'effect. Retry shortly.',
      {
        bytesMax,
      },
    )
  }
}

/** The body memory that one request has reserved. */
export class BodyMemoryReservation {
  readonly memory: BodyMemoryBudget
  #budget: WeightedSemaphore
  readonly #topic: string
  /** The bytes from `#budget`, from the spare memory, and from the borrowed memory. */
  #bytes = 0
  #spareBytes = 0
  #borrowedBytes = 0
  /** How long the client may now be silent. Each byte that it sends adds time at the minimum rate. */
  #allowedMs = UPLOAD_STALL_MS

  constructor(memory: BodyMemoryBudget, topic: string) {
    this.#topic = topic
    this.memory = memory
    this.#budget = memory.budgets[0]
  }

  /**
   * Reserves `bytes` more. A reservation that outgrows the small-body limit moves to the large budget and may have to
   * wait.
   */
  acquire(bytes: number): boolean | Promise<boolean> {
    const [small, large] = this.memory.budgets
    if (this.#budget === small && this.bytes + bytes > this.memory.smallBytesMax) {
      bytes += this.#bytes
      small.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
    }
    if (this.#bytes > 0 || !this.#budget.tryTake(bytes)) return this.#acquireInTurn(bytes)
    this.#bytes = bytes
    return true
  }

  #acquireInTurn(bytes: number, mayQueue = false): boolean | Promise<boolean> {
    let isSpare = false
    const takeSpare = (): boolean => (isSpare = this.#takeSpare(bytes))
    const entered = this.memory.acquire(this.#budget, this.#bytes, bytes, takeSpare, mayQueue)
    const count = (isTaken: boolean): boolean => {
      if (isTaken) this.#bytes += bytes
      return isTaken || isSpare
    }
    return typeof entered === 'boolean' ? count(entered) : entered.then(count)
  }

  #takeSpare(bytes: number): boolean {
    const isTaken = bytes > 0 && this.memory.spare.tryTake(this.#topic, bytes)
    if (isTaken) this.#spareBytes += bytes
    return isTaken
  }

  #releaseSpare(): void {
    const bytes = this.#spareBytes
    this.#spareBytes = 0
    if (bytes > 0) this.memory.spare.release(this.#topic, bytes)
  }

  #borrowUpTo(bytes: number): boolean {
    const lackingBytes = bytes - this.bytes
    const isTaken = this.memory.borrowed.tryTake(lackingBytes)
    if (isTaken) this.#borrowedBytes += lackingBytes
    return isTaken
  }

  /** Lowers the borrowed bytes to at most `bytesMax`. */
  #repay(bytesMax: number): void {
    if (this.#borrowedBytes <= bytesMax) return
    this.memory.borrowed.release(this.#borrowedBytes - bytesMax)
    this.#borrowedBytes = bytesMax
  }

  get bytes(): number {
    return this.#bytes + this.#extraBytes
  }

  get #extraBytes(): number {
    return this.#spareBytes + this.#borrowedBytes
  }

  /**
   * Waits for the client. If it is overdue and others need the memory, this releases the reservation, calls `interrupt`,
   * which must make `arriving` resolve soon, and then resolves to an error. `unseenBytes` is how much the client may send
   * before `arriving` shows any progress.
   */
  waitForClient<T>(arriving: Promise<T>, unseenBytes: number, interrupt: () => void): Promise<T | Problem> {
    if (this.#budget !== this.memory.budgets[1]) return arriving
    const { clientWaits } = this.memory
    const wait = { share: this, dueAtMs: performance.now() + this.#allowedMs + transferMs(unseenBytes), interrupt }
    clientWaits.add(wait)
    return arriving
      .then((arrived) => (clientWaits.has(wait) ? arrived : DISPLACED))
      .finally(() => clientWaits.delete(wait))
  }

  /** Reads the next chunk of a body with `waitForClient`. If the body has lost its memory, its rest is discarded. */
  async readChunk(body: RequestBodyStream, withinMs: number): Promise<Uint8Array | null | Problem> {
    const dueAtMs = performance.now() + this.#allowedMs
    const chunk = await this.waitForClient(body.next(withinMs), 0, () => body.shortenDeadline())
    if (chunk === DISPLACED) void body.drain()
    else if (chunk instanceof Uint8Array)
      this.#allowedMs = Math.min(UPLOAD_STALL_MS, Math.max(0, dueAtMs - performance.now()) + transferMs(chunk.length))
    return chunk
  }

  /** Grows the reservation to `bytes`, even above the limit. */
  extend(bytes: number): void {
    if (bytes <= this.bytes) return
    if (bytes > this.memory.smallBytesMax) return this.set(bytes)
    this.#budget.take(bytes - this.bytes)
    this.#bytes = bytes - this.#extraBytes
  }

  /** Grows the reservation to `bytes` if the memory is free now. Otherwise returns false and changes nothing. */
  tryExtend(bytes: number): boolean {
    if (bytes <= this.bytes) return true
    const budget = bytes > this.memory.smallBytesMax ? this.memory.budgets[1] : this.#budget
    const acquired = budget === this.#budget ? this.#bytes : 0
    const lackingBytes = bytes - acquired - this.#extraBytes
    if (!budget.tryGrow(acquired, lackingBytes) && !this.#takeSpare(lackingBytes)) return false
    if (budget !== this.#budget) this.#budget.release(this.#bytes)
    this.#budget = budget
    this.#bytes = bytes - this.#extraBytes
    return true
  }

  /**
   * Sets the current size of a streamed upload. The bytes are already in memory, so those that do not fit are borrowed,
   * or else counted above the limit.
   */
  set(bytes: number): void {
    const large = this.memory.budgets[1]
    if (this.#budget !== large) {
      this.#budget.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
    }
    if (bytes < this.#spareBytes) this.#releaseSpare()
    this.#repay(bytes - this.#spareBytes)
    // The budget fills first, because uploads slow down only while it is full.
    const freeBytes = Math.max(0, large.limit - large.used)
    if (bytes - this.bytes > freeBytes) this.#borrowUpTo(bytes - freeBytes)
    bytes -= this.#extraBytes
    if (bytes > this.#bytes) large.take(bytes - this.#bytes)
    else if (bytes < this.#bytes) large.release(this.#bytes - bytes)
    this.#bytes = bytes
  }

  /**
   * Grows the reservation of a streamed upload to `bytes`, or releases it and resolves to false. Unlike `acquire`, it
   * borrows free memory, and waits behind another body that is waiting to grow, because a part of the upload may already
   * be stored.
   */
  async extendInTurn(bytes: number): Promise<boolean> {
    if (bytes <= this.bytes) return true
    this.set(this.bytes)
    const { used, limit, hasWaiters } = this.#budget
    if ((hasWaiters || used + bytes - this.bytes > limit) && this.#borrowUpTo(bytes)) return true
    if (await this.#acquireInTurn(bytes - this.bytes, true)) return true
    // The waits of several uploads can end together, and the memory of the first may suffice for the others.
    if (this.tryExtend(bytes) || this.#borrowUpTo(bytes)) return true
    this.end()
    return false
  }

  end(): void {
    if (this.#bytes > 0) this.#budget.release(this.#bytes)
    this.#bytes = 0
    this.#releaseSpare()
    this.#repay(0)
  }
}

function transferMs(bytes: number): number {
  return (1_000 * bytes) / limits.TRANSFER_BYTES_PER_S_MIN
}

/** Ends a wait for body memory when it times out. */
class WaitDeadline extends Deadline {
  readonly #onExpiry: () => void

  constructor(onExpiry: () => void) {
    super(performance.now() + MEMORY_WAIT_MS)
    this.#onExpiry = onExpiry
  }

  override expire(): void {
    this.#onExpiry()
  }
}
