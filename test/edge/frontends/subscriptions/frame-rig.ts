// A model of Bun, which keeps the buffer of a socket's largest frame, around a `FrameMemory`.

import { FrameMemory } from '../../../../src/edge/frontends/subscriptions/frames/frame-memory.ts'
import { SimClock } from '../../../sim/clock.ts'

export const MIB = 1 << 20
export const BUDGET_BYTES = 8 * MIB
export const STEP_MS = 50

class Client {
  hasWorkInProgress = false
  isPaused = false
  isClosed = false
  wasPaused = false
  pings = 0
  stored = 0
  heldBytes = 0
  readBytes = 0
  readonly buffer
  readonly #frames: FrameMemory
  #frame = { bytes: 0, stopsAt: 0, sent: 0, bytesPerS: 0 }
  readonly connection = {
    input: () => ({
      readBytes: this.readBytes,
      unreadBytes: this.isPaused ? this.#frame.stopsAt - this.#frame.sent : 0,
    }),
    shutDown: () => void (this.heldBytes = 0),
  }

  constructor(frames: FrameMemory, port: number) {
    this.#frames = frames
    this.buffer = frames.open(this, { address: '', port })
  }

  send(bytes: number, bytesPerS = Infinity, stopsAt = bytes): this {
    this.#frame = { bytes, stopsAt, sent: 0, bytesPerS }
    return this
  }

  step(): void {
    const frame = this.#frame
    const bytes = Math.min(frame.stopsAt - frame.sent, Math.ceil((frame.bytesPerS * STEP_MS) / 1_000))
    if (this.isPaused || this.isClosed || bytes === 0) return
    frame.sent += bytes
    this.readBytes += bytes
    this.heldBytes = Math.max(this.heldBytes, frame.sent)
    if (frame.sent < frame.bytes) return
    this.readBytes += 43
    this.stored++
    this.#frames.noteMessage(this.buffer, frame.bytes)
  }

  ping(): void {
    this.pings++
  }

  updateBackpressure(): void {
    this.isPaused = this.buffer.isPaused
    this.wasPaused ||= this.isPaused
  }

  closeForMemory(): void {
    this.isClosed = true
  }
}

export function createBroker(memoryMib: number, otherMib: number) {
  const clock = new SimClock()
  const clients: Client[] = []
  const warnings: string[] = []
  const residentBytes = () => clients.reduce((sum, { heldBytes }) => sum + heldBytes, broker.otherMib * MIB)
  const findConnections = (remotes) => Promise.resolve(remotes.map(({ port }) => clients[port].connection))
  const events = { info() {}, error() {}, warn: (name: string) => void warnings.push(name) }
  const host = { memoryBytes: memoryMib * MIB, borrowers: new Set(), residentBytes, findConnections }
  const frames = new FrameMemory(BUDGET_BYTES, host, clock, events)
  const broker = {
    frames,
    host,
    warnings,
    otherMib,
    peakMib: 0,
    connect: (count: number): Client[] =>
      Array.from({ length: count }, () => clients[clients.push(new Client(frames, clients.length)) - 1]),
    pass(ms: number): void {
      for (; ms > 0; ms -= STEP_MS) {
        for (const client of clients) client.step()
        broker.peakMib = Math.max(broker.peakMib, residentBytes() / MIB)
        clock.pass(STEP_MS)
      }
    },
  }
  return broker
}

export const closed = (clients: Client[]): number => clients.filter(({ isClosed }) => isClosed).length
