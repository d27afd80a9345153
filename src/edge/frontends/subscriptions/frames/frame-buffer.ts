// Estimates the buffer in which Bun assembles the frames of one client WebSocket. Bun does not report its size, and
// keeps the capacity for the largest frame until the socket closes. The size of an unfinished frame is what Bun has read
// from the kernel, less what it has delivered.

import { limits } from '../../../../core/foundation/base/index.ts'
import type { KernelConnection, RemoteAddress } from '../../../host/index.ts'
import { UPLOAD_STALL_MS } from '../../../operations/index.ts'

/**
 * Upper bounds for the framing of WebSocket and TLS. An estimate that is too low is corrected when the frame ends,
 * whereas one that is too high would make a healthy client look stalled.
 */
const FRAME_OVERHEAD_BYTES = 128
const WIRE_BYTES_PER_BYTE = 1.03

/** The socket that owns a frame buffer. */
export interface FrameSender {
  /** True if closing the socket would interrupt a job or leave an operation without its response. */
  readonly hasWorkInProgress: boolean
  ping(): void
  /** Stops or continues reading, according to `FrameBuffer.isPaused`. */
  updateBackpressure(): void
  closeForMemory(): void
}

export class FrameBuffer {
  readonly sender: FrameSender
  readonly remote: RemoteAddress | null
  /** Undefined until it has been looked up. If it is null, only finished frames are counted. */
  connection: KernelConnection | null | undefined
  isPaused = false
  /** True if the client has sent bytes that Bun has not read. */
  hasUnreadBytes = false
  /** The time from which the client counts as silent or as below the minimum rate. */
  dueAtMs: number
  #largestBytes = 0
  #unfinishedBytes = 0
  /** The part of `#unfinishedBytes` that may belong to HTTP requests before the upgrade. A pong shows that it does. */
  #doubtfulBytes = 0
  /** What Bun had read at the last measurement, and what it has delivered since. */
  #readBytes: number | null = null
  #deliveredBytes = 0
  #hasDeliveredMessage = false
  #measuredAtMs: number

  constructor(sender: FrameSender, remote: RemoteAddress | null, nowMs: number) {
    this.sender = sender
    this.remote = remote
    this.#measuredAtMs = nowMs
    this.dueAtMs = nowMs + UPLOAD_STALL_MS
  }

  /** The size of the buffer, or 0 if it is within the allowance of a connection. */
  get bytes(): number {
    const bytes = Math.max(this.#largestBytes, this.#unfinishedBytes)
    return bytes > limits.TRANSFER_ALLOWANCE_BYTES ? bytes : 0
  }

  /** True if reading more of the unfinished frame would enlarge the buffer. */
  get isGrowing(): boolean {
    return this.bytes > this.#largestBytes && !this.#hasDeliveredMessage
  }

  noteMessage(bytes: number): void {
    this.#largestBytes = Math.max(this.#largestBytes, bytes)
    this.#hasDeliveredMessage = true
    this.noteFrame(bytes)
  }

  noteFrame(bytes: number): void {
    this.#deliveredBytes += Math.ceil(bytes * WIRE_BYTES_PER_BYTE) + FRAME_OVERHEAD_BYTES
  }

  notePong(bytes: number): void {
    this.#unfinishedBytes = Math.max(0, this.#unfinishedBytes - this.#doubtfulBytes)
    this.#doubtfulBytes = 0
    this.noteFrame(bytes)
  }

  measure(nowMs: number): void {
    const input = this.connection?.input() ?? { readBytes: 0, unreadBytes: 0 }
    const isFirst = this.#readBytes === null
    const newBytes = Math.max(0, input.readBytes - (this.#readBytes ?? 0))
    // A frame that follows a new message began after the last measurement.
    const bytesMax = Math.min(limits.SOCKET_FRAME_BYTES_MAX, this.#hasDeliveredMessage ? newBytes : Infinity)
    this.#unfinishedBytes = Math.min(bytesMax, Math.max(0, this.#unfinishedBytes + newBytes - this.#deliveredBytes))
    this.hasUnreadBytes = input.unreadBytes > 0
    const isActive = this.#hasDeliveredMessage || this.hasUnreadBytes
    const earnedMs = isActive ? Infinity : (1_000 * newBytes) / limits.TRANSFER_BYTES_PER_S_MIN
    this.dueAtMs = Math.min(nowMs + UPLOAD_STALL_MS, Math.max(this.#measuredAtMs, this.dueAtMs) + earnedMs)
    if (isFirst || this.#hasDeliveredMessage) this.#doubtfulBytes = isFirst ? this.#unfinishedBytes : 0
    this.#readBytes = input.readBytes
    this.#deliveredBytes = 0
    this.#hasDeliveredMessage = false
    this.#measuredAtMs = nowMs
    if (isFirst && this.isGrowing) this.sender.ping()
  }
}
