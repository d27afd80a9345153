// Bounds the frame buffers of all client WebSockets. Bun fills them without asking, so they cannot be reserved, and only
// closing a socket frees one. They may therefore exceed their budget for as long as the process has memory to spare:
//
// 1. If memory is short, or very many frames are unfinished, the sockets take turns at enlarging their buffers.
// 2. While a socket waits for its turn, those whose frames have stalled or are below the minimum rate are closed.
// 3. If memory is nearly exhausted, other holders are closed too, the idle ones first.

import { limits, yieldToEventLoop } from '../../../../core/foundation/base/index.ts'
import type { Clock, EventLogger } from '../../../../core/foundation/ports/index.ts'
import type { KernelConnection, RemoteAddress } from '../../../host/index.ts'
import { EXHAUSTED_SHARE, lentBytesOf, type ResidentMemory } from '../../../operations/index.ts'
import { FrameBuffer, type FrameSender } from './frame-buffer.ts'

/** The share of the memory limit above which resident memory is short. */
const SHORT_SHARE = 0.5
/** Idle holders give way to waiting sockets a little earlier, so that those are not closed along with them. */
const IDLE_SHARE = 0.75
const CHECK_INTERVAL_MS = 50
/** Measuring costs system calls for each socket. All are measured after this time, or this growth of resident memory. */
const SURVEY_INTERVAL_MS = 5_000
const SURVEY_GROWTH_BYTES = 16 << 20
const SOCKETS_PER_SLICE = 2_048
const LOG_INTERVAL_MS = 60_000

/** What the operating system knows about the process. */
export interface FrameMemoryHost extends ResidentMemory {
  findConnections(remotes: readonly RemoteAddress[]): Promise<(KernelConnection | null)[]>
}

export class FrameMemory {
  readonly #budgetBytes: number
  readonly #host: FrameMemoryHost
  readonly #clock: Clock
  readonly #events: EventLogger
  readonly #buffers = new Set<FrameBuffer>()
  /** The buffers above the allowance. Invariant: it includes every paused buffer, and only those of open sockets. */
  readonly #holders = new Set<FrameBuffer>()
  #residentBytes = 0
  #survey = { atMs: -Infinity, residentBytes: 0 }
  #isSurveying = false
  #isScheduled = false
  #isRestricting = false
  /** The size of the messages since the last check. */
  #uncheckedBytes = 0
  #loggedAtMs = -Infinity

  constructor(budgetBytes: number, host: FrameMemoryHost, clock: Clock, events: EventLogger) {
    this.#budgetBytes = budgetBytes
    this.#host = host
    this.#clock = clock
    this.#events = events
  }

  get usedBytes(): number {
    return sumBytes(this.#holders)
  }

  /** The use above which sockets are closed although their clients are active. */
  get limitBytes(): number {
    return this.#allowedBytes(EXHAUSTED_SHARE)
  }

  /** True if a finished frame must not wait for other memory, because it would hold its own meanwhile. */
  get isExhausted(): boolean {
    return this.#residentBytes > EXHAUSTED_SHARE * this.#host.memoryBytes && this.#canExceedBudget
  }

  get #canExceedBudget(): boolean {
    return this.#buffers.size * limits.SOCKET_FRAME_BYTES_MAX > this.#budgetBytes
  }

  open(sender: FrameSender, remote: RemoteAddress | null): FrameBuffer {
    const buffer = new FrameBuffer(sender, remote, this.#clock.monotonic())
    this.#buffers.add(buffer)
    this.#schedule()
    return buffer
  }

  delete(buffer: FrameBuffer): void {
    this.#buffers.delete(buffer)
    this.#holders.delete(buffer)
  }

  /** Counts a message. This can close any socket, because one turn of the event loop can deliver a thousand of them. */
  noteMessage(buffer: FrameBuffer, bytes: number): void {
    buffer.noteMessage(bytes)
    if (bytes <= limits.TRANSFER_ALLOWANCE_BYTES || !this.#buffers.has(buffer)) return
    this.#holders.add(buffer)
    this.#uncheckedBytes += bytes
    if (this.#uncheckedBytes >= SURVEY_GROWTH_BYTES) this.#check()
  }

  #schedule(): void {
    if (this.#isScheduled || !(this.#canExceedBudget || this.#isRestricting)) return
    this.#isScheduled = true
    this.#clock.wakeAt(this.#clock.monotonic() + CHECK_INTERVAL_MS, () => {
      this.#isScheduled = false
      this.#check()
      this.#schedule()
    })
  }

  #check(): void {
    const atMs = this.#clock.monotonic()
    const residentBytes = this.#host.residentBytes() ?? this.#residentBytes
    this.#residentBytes = residentBytes
    this.#uncheckedBytes = 0
    const last = this.#survey
    const isDue = atMs >= last.atMs + SURVEY_INTERVAL_MS || residentBytes >= last.residentBytes + SURVEY_GROWTH_BYTES
    if (isDue && !this.#isSurveying) {
      this.#survey = { atMs, residentBytes }
      void this.#surveyAll()
    } else {
      this.#restrict()
    }
  }

  async #surveyAll(): Promise<void> {
    this.#isSurveying = true
    const buffers = [...this.#buffers]
    const unknown = buffers.filter(({ connection, remote }) => connection === undefined && remote !== null)
    const found = unknown.length === 0 ? [] : await this.#host.findConnections(unknown.map(({ remote }) => remote!))
    for (const [i, buffer] of unknown.entries()) buffer.connection = found[i]
    for (const [i, buffer] of buffers.entries()) {
      if (i % SOCKETS_PER_SLICE === SOCKETS_PER_SLICE - 1) await yieldToEventLoop(this.#clock)
      if (this.#buffers.has(buffer)) this.#measure(buffer)
    }
    this.#isSurveying = false
    this.#restrict()
  }

  #measure(buffer: FrameBuffer): void {
    if (buffer.connection === undefined && buffer.remote !== null) return
    buffer.measure(this.#clock.monotonic())
    if (buffer.bytes > 0 || buffer.isPaused) this.#holders.add(buffer)
    else this.#holders.delete(buffer)
  }

  /** Applies the three steps, or lets every socket continue. */
  #restrict(): void {
    // The loans of other budgets may never fill, so they make sockets take turns, but close no active one.
    const isShort = this.usedBytes > this.#allowedBytes(SHORT_SHARE, lentBytesOf(this.#host))
    const wasRestricting = this.#isRestricting
    this.#isRestricting = isShort || sumBytes(this.#growing) > limits.SOCKET_INPUT_BYTES_MAX
    if (!this.#isRestricting && !wasRestricting) return
    for (const buffer of this.#holders) this.#measure(buffer)
    const turns = Math.max(1, Math.floor(this.#budgetBytes / limits.SOCKET_FRAME_BYTES_MAX))
    const paused = new Set(this.#isRestricting ? this.#growing.sort(byClaim).slice(turns) : [])
    for (const buffer of this.#holders) {
      buffer.isPaused = paused.has(buffer)
      buffer.sender.updateBackpressure()
    }
    const nowMs = this.#clock.monotonic()
    const isOverdue = ({ dueAtMs }: FrameBuffer): boolean => dueAtMs < nowMs
    const hasWaiters = paused.values().some(({ hasUnreadBytes }) => hasUnreadBytes)
    if (hasWaiters) this.#closeUntil(0, this.#growing.filter(isOverdue))
    const idle = [...this.#holders].filter((buffer) => isOverdue(buffer) && !buffer.sender.hasWorkInProgress)
    this.#closeUntil(this.#allowedBytes(hasWaiters ? IDLE_SHARE : EXHAUSTED_SHARE), idle)
    this.#closeUntil(this.limitBytes, [...this.#holders].sort(byClaim).reverse())
  }

  get #growing(): FrameBuffer[] {
    return [...this.#holders].filter(({ isGrowing }) => isGrowing)
  }

  /** Returns how large the buffers may be if resident memory is to stay within a share of its limit. */
  #allowedBytes(share: number, lentBytes = 0): number {
    const freeBytes = Math.floor(share * this.#host.memoryBytes) - this.#residentBytes - lentBytes
    return Math.max(this.#budgetBytes, this.usedBytes + freeBytes)
  }

  /** Closes sockets in the given order, until the buffers fit in `bytesMax`. */
  #closeUntil(bytesMax: number, candidates: readonly FrameBuffer[]): void {
    const nowMs = this.#clock.monotonic()
    let { usedBytes } = this
    for (const buffer of candidates) {
      if (usedBytes <= bytesMax) return
      if (nowMs >= this.#loggedAtMs + LOG_INTERVAL_MS) {
        this.#loggedAtMs = nowMs
        this.#events.warn('socket-memory-short', { sockets: this.#holders.size, bytes: usedBytes })
      }
      this.#residentBytes -= buffer.bytes
      usedBytes -= buffer.bytes
      this.delete(buffer)
      buffer.sender.closeForMemory()
      // Bun would keep the buffer until the client confirms the close.
      buffer.connection?.shutDown()
    }
  }
}

function sumBytes(buffers: Iterable<FrameBuffer>): number {
  let total = 0
  for (const { bytes } of buffers) total += bytes
  return total
}

/** Orders buffers by what their clients would lose: work in progress, then an unfinished frame, the largest first. */
function byClaim(a: FrameBuffer, b: FrameBuffer): number {
  return (
    Number(b.sender.hasWorkInProgress) - Number(a.sender.hasWorkInProgress) ||
    Number(b.isGrowing) - Number(a.isGrowing) ||
    b.bytes - a.bytes
  )
}
