// Limits the memory of request bodies, from the start of reading until the response. At the limit, reading stops, and a
// request that waits too long is rejected without effect. That costs one producer a retry, whereas running out of
// memory would affect every client.
//
// Part of the budget is reserved for small bodies. Otherwise a few stalled large bodies could occupy all of it until
// their deadlines, and many quick small requests would be rejected. A large body that has stalled, or is below the
// minimum rate, keeps its memory only while no other request needs it. Faster ones keep it, so the bodies that do not
// fit beside them take what they lack from `SpareBodyMemory`.

import { WeightedSemaphore, limits } from '../../../core/foundation/base/index.ts'
import { type DecoderMemory, DecodingError, Problem } from '../../wire/index.ts'
import { Deadline, type DeadlineList } from './deadlines.ts'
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
  readonly clientWaits = new Set<ClientWait>()
  /** Windows have their own budget, because a streamed upload keeps its window for as long as it is open. */
  readonly #windows: WeightedSemaphore
  readonly #deadlines: DeadlineList

  constructor(
    deadlines: DeadlineList,
    bytesMax: number = limits.PRODUCE_BYTES_MAX,
    windowBytesMax: number = limits.DECOMPRESSION_BYTES_MAX,
    spareBytesMax = 0,
  ) {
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
    return small.used + large.used + this.spare.usedBytes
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
   * existing reservation goes first. Returns false if the wait times out, or if another body is already waiting to
   * grow. The caller must then release its reservation. A body larger than the entire budget is admitted when no other
   * body holds memory. The wait also ends with false as soon as `takeSpare` succeeds.
   */
  acquire(
    budget: WeightedSemaphore,
    acquired: number,
    bytes: number,
    takeSpare?: () => boolean,
  ): boolean | Promise<boolean> {
    if (acquired > 0 ? budget.tryGrow(acquired, bytes) : budget.tryTake(bytes)) return true
    this.#displaceSlowBodies(budget, bytes)
    if (takeSpare?.()) return false
    const waiter = acquired > 0 ? budget.waitToGrow(acquired, bytes) : budget.wait(bytes)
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
  /** The bytes from `#budget`, and those from the spare memory. Only a large body has spare bytes. */
  #bytes = 0
  #spareBytes = 0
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
    const total = this.#bytes + bytes
    const [small, large] = this.memory.budgets
    if (this.#budget === small && total > this.memory.smallBytesMax) {
      small.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
      bytes = total
    }
    if (this.#budget === large) return this.#acquireLarge(bytes)
    const entered = this.memory.acquire(small, this.#bytes, bytes)
    if (typeof entered !== 'boolean') return this.#awaitAcquired(bytes, entered)
    if (entered) this.#bytes += bytes
    return entered
  }

  #acquireLarge(bytes: number): boolean | Promise<boolean> {
    let isSpare = false
    const entered = this.memory.acquire(this.#budget, this.#bytes, bytes, () => (isSpare = this.#takeSpare(bytes)))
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

  get bytes(): number {
    return this.#bytes + this.#spareBytes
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
    if (bytes > this.memory.smallBytesMax || this.#spareBytes > 0) return this.set(bytes)
    this.#budget.take(bytes - this.#bytes)
    this.#bytes = bytes
  }

  /** Grows the reservation to `bytes` if the memory is free now. Otherwise returns false and changes nothing. */
  tryExtend(bytes: number): boolean {
    if (bytes <= this.bytes) return true
    const budget = bytes > this.memory.smallBytesMax ? this.memory.budgets[1] : this.#budget
    const acquired = budget === this.#budget ? this.#bytes : 0
    const lackingBytes = bytes - acquired - this.#spareBytes
    if (
      !budget.tryGrow(acquired, lackingBytes) &&
      !(budget === this.memory.budgets[1] && this.#takeSpare(lackingBytes))
    )
      return false
    if (budget !== this.#budget) this.#budget.release(this.#bytes)
    this.#budget = budget
    this.#bytes = bytes - this.#spareBytes
    return true
  }

  /**
   * Sets the current size of a streamed upload. The bytes are already in memory, so they are counted even above the
   * limit.
   */
  set(bytes: number): void {
    const large = this.memory.budgets[1]
    if (this.#budget !== large) {
      this.#budget.release(this.#bytes)
      this.#bytes = 0
      this.#budget = large
    }
    if (bytes < this.#spareBytes) this.#releaseSpare()
    bytes -= this.#spareBytes
    if (bytes > this.#bytes) large.take(bytes - this.#bytes)
    else if (bytes < this.#bytes) large.release(this.#bytes - bytes)
    this.#bytes = bytes
  }

  /** Waits while the other bodies alone exceed the limit. Resolves to false if that lasts too long. */
  async waitWhileOverdrawn(): Promise<boolean> {
    const large = this.memory.budgets[1]
    if (large.used - this.#bytes <= large.limit) return true
    const hasRoom = await this.memory.acquire(large, 0, 1)
    if (hasRoom) large.release(1)
    return hasRoom || large.used - this.#bytes <= large.limit
  }

  end(): void {
    if (this.#bytes > 0) this.#budget.release(this.#bytes)
    this.#bytes = 0
    this.#releaseSpare()
  }

  async #awaitAcquired(bytes: number, entered: Promise<boolean>): Promise<boolean> {
    if (!(await entered)) return false
    this.#bytes += bytes
    return true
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
