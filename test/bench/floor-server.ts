// The baseline server. For each benchmark it has a route that does only the work that no broker could avoid, using the
// same Bun and Hono. It runs as a separate process on the server core and prints its ports.

import { Hono } from 'hono'
import { COMMON_RESPONSE_HEADERS } from '../../src/edge/wire/index.ts'
import { SyncedFile } from './synced-file.ts'

/**
 * A response with the same length and headers as the broker's. The headers are built once, which is the fastest option
 * in Bun.
 */
const produceResponse = {
  topic: 'bench-1',
  count: 1,
  as: 'raw',
  partitions: [{ partition: 0, baseOffset: 100_000, lastOffset: 100_000, count: 1, appendedAt: 1_800_000_000_000 }],
  cursor: 'ciuuhr5ywjcho2xlpkzd_0.100001.4',
}
const jsonHeaders = new Headers({ ...COMMON_RESPONSE_HEADERS, 'content-type': 'application/json' })
const batchHeaders = new Headers({
  ...COMMON_RESPONSE_HEADERS,
  'content-type': 'application/vnd.naru.batch',
  'naru-cursor': produceResponse.cursor,
  'naru-caught-up': 'false',
  'naru-next-offset': '100001',
  'naru-high-watermark': '200000',
  'naru-log-start-offset': '0',
})
const app = new Hono()

function json(value: unknown): Response {
  return new Response(JSON.stringify(value), { headers: jsonHeaders })
}

/** Reads the body and returns a produce response. This is the baseline for raw and batch produce. */
app.post('/take', async (c) => {
  await c.req.arrayBuffer()
  return json(produceResponse)
})

/** `/take-synced` responds only after the body is synced to this file, whose path the benchmark passes in. */
const synced = new SyncedFile(process.argv[2])
app.post('/take-synced', async (c) => {
  await synced.keep(new Uint8Array(await c.req.arrayBuffer()))
  return json(produceResponse)
})

/**
 * `/take-replicated` also waits for two other baseline servers to sync the body in parallel. They acknowledge in order.
 */
const followers: { readonly socket: WebSocket; readonly waiting: (() => void)[] }[] = []
app.put('/followers', async (c) => {
  for (const port of await c.req.json<number[]>()) {
    const socket = new WebSocket(`ws://127.0.0.1:${port}/ws`)
    await new Promise((resolve) => socket.addEventListener('open', resolve))
    const waiting: (() => void)[] = []
    socket.addEventListener('message', () => waiting.shift()!())
    followers.push({ socket, waiting })
  }
  return c.body(null, 204)
})
app.post('/take-replicated', async (c) => {
  const body = new Uint8Array(await c.req.arrayBuffer())
  const told = followers.map(({ waiting }) => new Promise<void>((resolve) => waiting.push(resolve)))
  for (const { socket } of followers) socket.send(body)
  await Promise.all([synced.keep(body), ...told])
  return json(produceResponse)
})

/** Parses the JSON body and stores nothing. */
app.post('/parse', async (c) => {
  const body = JSON.parse(await c.req.text()) as { records: unknown[] }
  return json({ ...produceResponse, count: body.records.length })
})

app.post('/parse-lines', async (c) => {
  let count = 0
  for (const line of (await c.req.text()).split('\n')) {
    if (line === '') continue
    JSON.parse(line)
    count++
  }
  return json({ ...produceResponse, count })
})

/** The object that `/stringify` serializes. The benchmark sets it once. */
let stringifiedResponse: unknown = {}
app.put('/answer', async (c) => {
  stringifiedResponse = await c.req.json()
  return c.body(null, 204)
})
app.get('/stringify', () => json(stringifiedResponse))

/** Cached constant response bodies, keyed by size. */
const constants = new Map<number, Uint8Array<ArrayBuffer>>()
app.get('/constant/:bytes', (c) => {
  const bytes = Number(c.req.param('bytes'))
  let body = constants.get(bytes)
  if (body === undefined) {
    body = crypto.getRandomValues(new Uint8Array(65_536))
    const whole = new Uint8Array(bytes)
    for (let at = 0; at < bytes; at += body.length) whole.set(body.subarray(0, Math.min(body.length, bytes - at)), at)
    body = whole
    constants.set(bytes, body)
  }
  return new Response(body, { headers: batchHeaders })
})

/**
 * The frame that each `/publish` request sends to all subscribers. A `pour` socket receives it continuously instead.
 */
let pushed = ''
/** Encoded copies of the frame, which together exceed the CPU caches. */
let copies: readonly Uint8Array[] = []
app.put('/pushed', async (c) => {
  pushed = await c.req.text()
  const bytes = new TextEncoder().encode(pushed)
  copies = Array.from({ length: Math.ceil(COPIES_BYTES / bytes.length) }, () => bytes.slice())
  return c.body(null, 204)
})
app.post('/publish', async (c) => {
  await c.req.arrayBuffer()
  server.publish('all', pushed)
  return json(produceResponse)
})

const COPIES_BYTES = 64 << 20
const decoder = new TextDecoder()
let nextCopy = 0

const server = Bun.serve<SocketData>({
  hostname: '127.0.0.1',
  port: 0,
  fetch: (request, self) =>
    request.url.endsWith('/ws') && self.upgrade(request, { data: { frame: () => '' } })
      ? undefined
      : app.fetch(request),
  maxRequestBodySize: 64 << 20,
  // Disable the idle timeout, because connections are idle while another server is warmed up or measured.
  idleTimeout: 0,
  websocket: {
    backpressureLimit: 64 << 20,
    message(socket, message) {
      if (typeof message !== 'string') return void synced.keep(message).then(() => socket.sendText('synced'))
      const { op } = JSON.parse(message) as { op: 'subscribe' | 'pour' | 'pour-made' }
      socket.sendText('subscribed')
      socket.data.frame = op === 'pour-made' ? decodeNextFrame : () => pushed
      if (op === 'subscribe') socket.subscribe('all')
      else sendUntilBackpressure(socket)
    },
    drain: (socket) => (socket.isSubscribed('all') ? undefined : sendUntilBackpressure(socket)),
  },
})

interface SocketData {
  frame: () => string
}

/** Sends frames until the socket applies backpressure, a few per event-loop tick. */
function sendUntilBackpressure(socket: Bun.ServerWebSocket<SocketData>): void {
  for (let i = 0; i < 4; i++) if (socket.sendText(socket.data.frame()) <= 0) return
  setImmediate(sendUntilBackpressure, socket)
}

/** Decodes a new string from bytes in memory, which is the minimum work for a server that reads from a log. */
function decodeNextFrame(): string {
  nextCopy = (nextCopy + 1) % copies.length
  return decoder.decode(copies[nextCopy])
}

/** A raw TCP server returns this constant response to any input, to measure the load generator's maximum rate. */
const reply = Buffer.from(`HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok`)
const trivial = Bun.listen({
  hostname: '127.0.0.1',
  port: 0,
  socket: { data: (socket) => void socket.write(reply) },
})

console.log(JSON.stringify({ port: server.port, trivialPort: trivial.port }))
