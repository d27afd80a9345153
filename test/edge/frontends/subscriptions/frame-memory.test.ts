// Tests the rules that bound incoming WebSocket frames.

import { expect, test } from 'bun:test'
import { BUDGET_BYTES, closed, createBroker, MIB, STEP_MS } from './frame-rig.ts'

test('a broker with free memory pauses and closes nobody', () => {
  const broker = createBroker(1_024, 100)
  const clients = broker.connect(150).map((one, i) => one.send(2 * MIB, i % 2 ? Infinity : 10_000))
  broker.pass(60_000)
  expect(broker.frames.usedBytes).toBeGreaterThan(180 * MIB)
  expect(clients.filter((one) => one.isClosed || one.wasPaused)).toEqual([])
  expect(broker.frames.isExhausted).toBe(false)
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

test('closes idle sockets before those with unfinished frames, and only as many as needed', () => {
  const broker = createBroker(1_000, 100)
  const clients = broker.connect(60)
  const [idle, uploading, workers] = [0, 1, 2].map((kind) => clients.filter((_, i) => i % 3 === kind))
  for (const one of [...idle, ...workers]) one.send(MIB)
  for (const one of uploading) one.send(2 * MIB, Infinity, MIB)
  for (const one of workers) one.hasWorkInProgress = true
  broker.pass(200)
  const closedAt = (otherMib: number): number[] => {
    broker.otherMib = otherMib
    broker.pass(STEP_MS)
    return [idle, uploading, workers].map(closed)
  }
  expect([750, 770, 790].map(closedAt)).toEqual([
    [10, 0, 0],
    [20, 10, 0],
    [20, 20, 10],
  ])
})

test('the memory of closed sockets counts as free at once', () => {
  const broker = createBroker(1_000, 100)
  const clients = broker.connect(100).map((one) => one.send(MIB))
  broker.pass(200)
  broker.otherMib = 720
  broker.pass(STEP_MS)
  expect([closed(clients), broker.frames.isExhausted]).toEqual([20, false])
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

test('the loans of other budgets make sockets take turns, but close no active one', () => {
  const broker = createBroker(1_000, 100)
  const uploading = broker.connect(20).map((one) => one.send(2 * MIB, 500_000))
  broker.pass(2_100)
  expect(uploading.some(({ isPaused }) => isPaused)).toBe(false)
  broker.host.borrowers.add(() => 700 * MIB)
  broker.pass(200)
  expect([uploading.some(({ isPaused }) => isPaused), closed(uploading)]).toEqual([true, 0])
})
