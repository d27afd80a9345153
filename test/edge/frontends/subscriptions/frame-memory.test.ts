// Tests the bound on incoming WebSocket frames against a model of Bun, which keeps the buffer of a socket's largest frame.

import { expect, test } from 'bun:test'
import { FrameMemory } from '../../../../src/edge/frontends/subscriptions/frames/frame-memory.ts'
import { fc } from '../../../fast-check.ts'
import { SimClock } from '../../../sim/clock.ts'

const MIB = 1 << 20
const BUDGET_BYTES = 8 * MIB
const STEP_MS = 50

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

function createBroker(memoryMib: number, otherMib: number) {
  const clock = new SimClock()
  const clients: Client[] = []
  const warnings: string[] = []
  const residentBytes = () => clients.reduce((sum, { heldBytes }) => sum + heldBytes, broker.otherMib * MIB)
  const findConnections = (remotes) => Promise.resolve(remotes.map(({ port }) => clients[port].connection))
  const events = { info() {}, error() {}, warn: (name: string) => void warnings.push(name) }
  const host = { memoryBytes: memoryMib * MIB, residentBytes, findConnections }
  const frames = new FrameMemory(BUDGET_BYTES, host, clock, events)
  const broker = {
    frames,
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

const closed = (clients: Client[]): number => clients.filter(({ isClosed }) => isClosed).length

test('any crowd stays within the memory limit, and each client above the minimum rate finishes its frame', () => {
  const crowd = fc.record({
    count: fc.integer({ min: 1, max: 100 }),
    bytes: fc.constantFrom(30_000, 500_000, 2 * MIB),
    bytesPerS: fc.constantFrom(20_000, 250_000, 1_000_000),
    isStalling: fc.boolean(),
  })
  const property = fc.property(fc.array(crowd, { minLength: 1, maxLength: 3 }), (crowds) => {
    const broker = createBroker(256, 100)
    const healthy = crowds.flatMap(({ count, bytes, bytesPerS, isStalling }) => {
      const clients = broker.connect(count).map((one) => one.send(bytes, bytesPerS, bytes - Number(isStalling)))
      return isStalling || bytesPerS < 65_536 ? [] : clients
    })
    const unfinished = () => healthy.filter(({ stored }) => stored === 0).length
    for (let s = 0; s < 10 || (s < 1_000 && unfinished() > 0); s++) broker.pass(1_000)
    expect(unfinished()).toBe(0)
    expect(broker.peakMib).toBeLessThan(256)
  })
  fc.assert(property, { numRuns: 12 })
})

test('a broker with free memory pauses and closes nobody', () => {
  const broker = createBroker(1_024, 100)
  const clients = broker.connect(150).map((one, i) => one.send(2 * MIB, i % 2 ? Infinity : 10_000))
  broker.pass(60_000)
  expect(broker.frames.usedBytes).toBeGreaterThan(180 * MIB)
  expect(clients.filter((one) => one.isClosed || one.wasPaused)).toEqual([])
  expect(broker.frames.isExhausted).toBe(false)
})

test('unfinished frames are bounded on a large host, where idle sockets keep their buffers', () => {
  const broker = createBroker(64_000, 0)
  const idle = broker.connect(10).map((one) => one.send(MIB))
  const stalling = broker.connect(500).map((one) => one.send(2 * MIB, 500_000, 2 * MIB - 1))
  broker.pass(30_000)
  expect(broker.peakMib).toBeLessThan(320)
  expect([closed(idle), closed(stalling) > 0]).toEqual([0, true])
})

test('silent holders stay until another socket waits, and then give way before active ones', () => {
  const broker = createBroker(1_000, 750)
  const idle = broker.connect(10).map((one) => one.send(MIB))
  const stalled = broker.connect(10).map((one) => one.send(2 * MIB, Infinity, MIB))
  const [worker, chatty] = broker.connect(2).map((one) => one.send(MIB))
  worker.hasWorkInProgress = true
  broker.pass(20_000)
  expect(closed([...idle, ...stalled])).toBe(0)
  const newcomers = broker.connect(8).map((one) => one.send(MIB, 125_000))
  for (let s = 0; s < 30; s++) {
    chatty.send(100)
    broker.pass(1_000)
  }
  expect(newcomers.map(({ stored }) => stored)).toEqual(Array(8).fill(1))
  expect([closed(stalled), closed(idle) > 0, closed([worker, chatty])]).toEqual([10, true, 0])
  expect(broker.warnings).toEqual(['socket-memory-short'])
})

test('producers that pause between their frames stay connected while they fit in memory', () => {
  const broker = createBroker(1_000, 600)
  const clients = broker.connect(40).map((one) => one.send(MIB, 500_000))
  broker.pass(30_000)
  expect(clients.some(({ wasPaused }) => wasPaused)).toBe(true)
  expect(clients.filter(({ stored, isClosed }) => stored === 0 || isClosed)).toHaveLength(0)
})

test('borrowed memory is returned when other work needs it, and workers are closed last', () => {
  const broker = createBroker(1_000, 100)
  const workers = broker.connect(20).map((one) => Object.assign(one.send(MIB), { hasWorkInProgress: true }))
  const uploading = broker.connect(100).map((one) => one.send(2 * MIB, 500_000))
  const subscribers = broker.connect(10).map((one) => one.send(1_000))
  broker.pass(2_100)
  broker.otherMib = 730
  broker.pass(200)
  expect(closed(workers)).toBe(0)
  expect(closed(uploading)).toBeWithin(45, 70)
  broker.otherMib = 900
  broker.pass(1_000)
  expect([closed(workers), closed(uploading), closed(subscribers)]).toEqual([12, 100, 0])
  expect(broker.frames).toMatchObject({ usedBytes: BUDGET_BYTES, limitBytes: BUDGET_BYTES, isExhausted: true })
})

test('frames that all arrive in one turn of the event loop stay within the limit', () => {
  const broker = createBroker(256, 100)
  const clients = broker.connect(500)
  broker.pass(100)
  for (const client of clients) client.send(2 * MIB)
  broker.pass(STEP_MS)
  expect(broker.peakMib).toBeLessThan(256)
})

test('a paused socket continues when the others have left', () => {
  const broker = createBroker(1_000, 600)
  const clients = broker.connect(50).map((one) => one.send(2 * MIB, 250_000))
  broker.pass(3_000)
  const last = clients.findLast(({ isPaused }) => isPaused)!
  for (const client of clients.filter((one) => one !== last)) broker.frames.delete(client.buffer)
  broker.pass(10_000)
  expect(last.stored).toBe(1)
})

test('small frames, and requests before the upgrade, do not count as an unfinished frame', () => {
  const broker = createBroker(1_000, 100)
  const [chatty, reused, fragmented] = broker.connect(5)
  reused.readBytes = 5 * MIB
  broker.pass(100)
  expect([chatty.pings, reused.pings]).toEqual([0, 1])
  reused.buffer.notePong(0)
  for (let i = 0; i < 20_000; i++) chatty.send(i % 100 === 0 ? 60_000 : 10).step()
  broker.pass(6_000)
  expect(broker.frames.usedBytes).toBe(0)
  fragmented.send(2 * MIB, Infinity, MIB)
  broker.pass(6_000)
  fragmented.buffer.notePong(0)
  broker.pass(6_000)
  expect(broker.frames.usedBytes / MIB).toBeCloseTo(1)
})
