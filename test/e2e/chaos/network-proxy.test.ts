// Tests that each fault of the chaos network proxy has the intended effect, and only on the selected pair of brokers.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { HEALTHY_LINK, NetworkFaultProxy } from './network-proxy.ts'

const WAIT_TIMEOUT_MS = 20_000
const TARGET_NODE_ID = 9

let wires: NetworkFaultProxy
let server: Bun.Server<undefined>
const serverMessages: string[] = []

beforeEach(async () => {
  serverMessages.length = 0
  server = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch: (request, self) => (self.upgrade(request) ? undefined : new Response()),
    websocket: {
      message(socket, message) {
        serverMessages.push(String(message))
        socket.send(message)
      },
    },
  })
  wires = new NetworkFaultProxy()
  await wires.add(TARGET_NODE_ID, () => server.port!)
})

afterEach(() => {
  wires.end()
  void server.stop(true)
})

interface PeerConnection {
  readonly told: string[]
  readonly socket: WebSocket
}

/** Connects through the proxy and sends a hello message with `nodeId`, as a broker does. */
async function dial(nodeId: number): Promise<PeerConnection> {
  const socket = new WebSocket(wires.urlOf(TARGET_NODE_ID).replace('http', 'ws'))
  const told: string[] = []
  socket.onmessage = ({ data }) => told.push(String(data))
  socket.onerror = () => {}
  await new Promise((resolve) => (socket.onopen = resolve))
  socket.send(JSON.stringify({ kind: 'hello', nodeId, filling: 'x'.repeat(nodeId * 100) }))
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => told.length === 1 || socket.readyState === WebSocket.CLOSED,
  )
  told.length = 0
  serverMessages.length = 0
  return { told, socket }
}

test('a blocked link delivers buffered messages in order when it is cleared and does not affect other links', async () => {
  const [one, two] = [await dial(1), await dial(2)]
  wires.set(1, TARGET_NODE_ID, { ...HEALTHY_LINK, isHeld: true })
  for (const n of [1, 2, 3]) one.socket.send(`one ${n}`)
  two.socket.send('two')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => two.told.length === 1)
  expect(serverMessages).toEqual(['two'])
  wires.clear()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => one.told.length === 3)
  expect(serverMessages).toEqual(['two', 'one 1', 'one 2', 'one 3'])
})

test('a link that is blocked in one direction delivers the request and withholds the response until it is cleared', async () => {
  const { told, socket } = await dial(1)
  wires.set(TARGET_NODE_ID, 1, { ...HEALTHY_LINK, isHeld: true })
  socket.send('x')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => serverMessages.length === 1)
  expect(told).toEqual([])
  wires.clear()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => told.length === 1)
})

test('the test proxy delays a message by the configured latency plus its transfer time at the bandwidth limit', async () => {
  const { told, socket } = await dial(1)
  wires.set(1, TARGET_NODE_ID, { isHeld: false, delayMs: 100, bytesPerMs: 10 })
  const fromMs = performance.now()
  socket.send('x'.repeat(1_000))
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => told.length === 1)
  expect(performance.now() - fromMs).toBeGreaterThan(195)
})

test('disconnecting a link closes its existing connections, and closes new connections after their hello message', async () => {
  const [one, two] = [await dial(1), await dial(2)]
  wires.cut(1, TARGET_NODE_ID)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => one.socket.readyState === WebSocket.CLOSED)
  expect(two.socket.readyState).toBe(WebSocket.OPEN)
  expect((await dial(1)).socket.readyState).toBe(WebSocket.CLOSED)
  wires.clear()
  expect((await dial(1)).socket.readyState).toBe(WebSocket.OPEN)
})

test('a half-open connection appears open to the dialing broker until the faults are cleared', async () => {
  const { told, socket } = await dial(1)
  wires.halve(1, TARGET_NODE_ID)
  socket.send('x')
  expect((await dial(1)).socket.readyState).toBe(WebSocket.OPEN)
  expect({ heard: serverMessages, told, state: socket.readyState }).toEqual({
    heard: [],
    told: [],
    state: WebSocket.OPEN,
  })
  wires.clear()
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => socket.readyState === WebSocket.CLOSED)
})

test('a closed proxy port refuses connections and reopens at the same address', async () => {
  const url = wires.urlOf(TARGET_NODE_ID)
  wires.shut(TARGET_NODE_ID)
  expect(
    await fetch(url).then(
      () => 'answered',
      () => 'refused',
    ),
  ).toBe('refused')
  await wires.open(TARGET_NODE_ID)
  expect(wires.urlOf(TARGET_NODE_ID)).toBe(url)
  expect((await fetch(url)).status).toBe(200)
})
