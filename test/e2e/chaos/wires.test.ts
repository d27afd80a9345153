// The weather between brokers does to a connection what its name says, and only to the pair it is for.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { until } from '../../support/broker-process.ts'
import { CLEAR, Wires } from './wires.ts'

const WITHIN_MS = 5_000
const TO = 9

let wires: Wires
let server: Bun.Server<undefined>
const heard: string[] = []

beforeEach(async () => {
  heard.length = 0
  server = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch: (request, self) => (self.upgrade(request) ? undefined : new Response()),
    websocket: {
      message(socket, message) {
        heard.push(String(message))
        socket.send(message)
      },
    },
  })
  wires = new Wires()
  await wires.add(TO, () => server.port!)
})

afterEach(() => {
  wires.end()
  void server.stop(true)
})

interface Line {
  readonly told: string[]
  readonly socket: WebSocket
}

/** What a broker does first: it says who it is. */
async function dial(nodeId: number): Promise<Line> {
  const socket = new WebSocket(wires.urlOf(TO).replace('http', 'ws'))
  const told: string[] = []
  socket.onmessage = ({ data }) => told.push(String(data))
  socket.onerror = () => {}
  await new Promise((resolve) => (socket.onopen = resolve))
  socket.send(JSON.stringify({ kind: 'hello', nodeId, filling: 'x'.repeat(nodeId * 100) }))
  await until(Date.now() + WITHIN_MS, async () => told.length === 1 || socket.readyState === WebSocket.CLOSED)
  told.length = 0
  heard.length = 0
  return { told, socket }
}

test('what is held arrives when the weather clears, in order; another pair hears nothing of it', async () => {
  const [one, two] = [await dial(1), await dial(2)]
  wires.set(1, TO, { ...CLEAR, isHeld: true })
  for (const n of [1, 2, 3]) one.socket.send(`one ${n}`)
  two.socket.send('two')
  await until(Date.now() + WITHIN_MS, async () => two.told.length === 1)
  expect(heard).toEqual(['two'])
  wires.clear()
  await until(Date.now() + WITHIN_MS, async () => one.told.length === 3)
  expect(heard).toEqual(['two', 'one 1', 'one 2', 'one 3'])
})

test('one way: what is sent is heard, and its answer is not', async () => {
  const { told, socket } = await dial(1)
  wires.set(TO, 1, { ...CLEAR, isHeld: true })
  socket.send('x')
  await until(Date.now() + WITHIN_MS, async () => heard.length === 1)
  expect(told).toEqual([])
  wires.clear()
  await until(Date.now() + WITHIN_MS, async () => told.length === 1)
})

test('late and slow', async () => {
  const { told, socket } = await dial(1)
  wires.set(1, TO, { isHeld: false, delayMs: 100, bytesPerMs: 10 })
  const fromMs = performance.now()
  socket.send('x'.repeat(1_000))
  await until(Date.now() + WITHIN_MS, async () => told.length === 1)
  expect(performance.now() - fromMs).toBeGreaterThan(195)
})

test('cut: connections end, and new ones too as soon as it is known who dials', async () => {
  const [one, two] = [await dial(1), await dial(2)]
  wires.cut(1, TO)
  await until(Date.now() + WITHIN_MS, async () => one.socket.readyState === WebSocket.CLOSED)
  expect(two.socket.readyState).toBe(WebSocket.OPEN)
  expect((await dial(1)).socket.readyState).toBe(WebSocket.CLOSED)
  wires.clear()
  expect((await dial(1)).socket.readyState).toBe(WebSocket.OPEN)
})

test('half open: the one that dialled is told when the weather clears', async () => {
  const { told, socket } = await dial(1)
  wires.halve(1, TO)
  socket.send('x')
  expect((await dial(1)).socket.readyState).toBe(WebSocket.OPEN)
  expect({ heard, told, state: socket.readyState }).toEqual({ heard: [], told: [], state: WebSocket.OPEN })
  wires.clear()
  await until(Date.now() + WITHIN_MS, async () => socket.readyState === WebSocket.CLOSED)
})

test('a port that is shut refuses, and is the same when it is open again', async () => {
  const url = wires.urlOf(TO)
  wires.shut(TO)
  expect(
    await fetch(url).then(
      () => 'answered',
      () => 'refused',
    ),
  ).toBe('refused')
  await wires.open(TO)
  expect(wires.urlOf(TO)).toBe(url)
  expect((await fetch(url)).status).toBe(200)
})
