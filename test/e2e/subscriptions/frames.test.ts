// Sends raw WebSocket frames to the executable: fragmented at awkward positions, malformed, oversized and in floods.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { encodeWebSocketFrame, WebSocketOpcode, RawWebSocketClient } from './raw-frames.ts'

const FRAME_BYTES_MAX = 2 << 20

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess
const openConnections: RawWebSocketClient[] = []

beforeAll(async () => {
  scratch = createScratchFolder('frames')
  broker = await BrokerProcess.start({ data: scratch.folder, flags: ['--slow-ms', '1000'] })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
})

afterEach(() => {
  for (const raw of openConnections.splice(0)) raw.end()
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

async function connectRawSocket(): Promise<RawWebSocketClient> {
  const raw = await RawWebSocketClient.open(broker.port)
  openConnections.push(raw)
  await raw.until(() => raw.frames.length > 0)
  return raw
}

/** Asserts that the broker responds to a ping on `raw`, or on a new connection if `raw` is omitted. */
async function expectAlive(raw?: RawWebSocketClient): Promise<void> {
  const other = raw ?? (await connectRawSocket())
  const id = `alive ${other.frames.length}`
  other.say({ op: 'ping', id })
  await other.until(() => other.frames.some(({ payload }) => payload.includes(`"id":"${id}"`)))
}

test('the WebSocket server reassembles a fragmented message that has a ping between its fragments', async () => {
  const raw = await connectRawSocket()
  raw.send(WebSocketOpcode.text, '{"op":"pi', { isFinal: false })
  raw.send(WebSocketOpcode.continuation, 'ng","id"', { isFinal: false })
  raw.send(WebSocketOpcode.ping, 'hello')
  raw.send(WebSocketOpcode.continuation, ':"fragments"}')
  await raw.until(() => raw.messages.some(({ id }) => id === 'fragments'))
  expect(raw.frames.find(({ opcode }) => opcode === WebSocketOpcode.pong)?.payload.toString()).toBe('hello')
})

test('the WebSocket server reassembles a UTF-8 character that is split across fragments', async () => {
  const raw = await connectRawSocket()
  const text = Buffer.from('{"op":"produce","id":"p","topic":"t","records":[{"value":"나루"}]}')
  const cut = text.indexOf(Buffer.from('루')) + 1
  raw.send(WebSocketOpcode.text, text.subarray(0, cut), { isFinal: false })
  raw.send(WebSocketOpcode.continuation, text.subarray(cut))
  await raw.until(() => raw.messages.some(({ op }) => op === 'produced'))
})

test('the WebSocket server parses a frame that arrives byte by byte, and 500 frames that arrive in one write', async () => {
  const raw = await connectRawSocket()
  for (const byte of encodeWebSocketFrame(WebSocketOpcode.text, '{"op":"ping","id":"slow"}'))
    raw.socket.write(Buffer.from([byte]))
  await raw.until(() => raw.messages.some(({ id }) => id === 'slow'))
  const many = Array.from({ length: 500 }, (_, i) =>
    encodeWebSocketFrame(WebSocketOpcode.text, `{"op":"ping","id":"${i}"}`),
  )
  raw.socket.write(Buffer.concat(many))
  await raw.until(() => raw.messages.length >= 502)
  expect(raw.messages.slice(2).map(({ id }) => id)).toEqual(many.map((_, i) => `${i}`))
})

const PING = '{"op":"ping","id":"x"}'
const invalidFrameCases: readonly [what: string, code: number, send: (raw: RawWebSocketClient) => void][] = [
  ['a frame without a mask', 1002, (raw) => raw.send(WebSocketOpcode.text, PING, { isMasked: false })],
  ['a reserved bit', 1002, (raw) => raw.send(WebSocketOpcode.text, PING, { reservedBits: 0x40 })],
  ['an opcode that is not there', 1002, (raw) => raw.send(3, PING)],
  ['a continuation of nothing', 1002, (raw) => raw.send(WebSocketOpcode.continuation, PING)],
  ['a ping in fragments', 1002, (raw) => raw.send(WebSocketOpcode.ping, 'a', { isFinal: false })],
  ['a ping of 126 bytes', 1002, (raw) => raw.send(WebSocketOpcode.ping, 'a'.repeat(126))],
  ['bytes that are no UTF-8', 1007, (raw) => raw.send(WebSocketOpcode.text, Buffer.from([0x7b, 0xff, 0x7d]))],
  ['a surrogate as UTF-8', 1007, (raw) => raw.send(WebSocketOpcode.text, Buffer.from([0x22, 0xed, 0xa0, 0x80, 0x22]))],
  [
    'no UTF-8 once the fragments are joined',
    1007,
    (raw) => {
      raw.send(WebSocketOpcode.text, Buffer.from([0x22, 0xe2, 0x82]), { isFinal: false })
      raw.send(WebSocketOpcode.continuation, '"')
    },
  ],
  ['a frame too large', 1009, (raw) => raw.send(WebSocketOpcode.text, 'a'.repeat(FRAME_BYTES_MAX + 1))],
  [
    'fragments that are too large together',
    1009,
    (raw) => {
      raw.send(WebSocketOpcode.text, 'a'.repeat(FRAME_BYTES_MAX), { isFinal: false })
      raw.send(WebSocketOpcode.continuation, 'ab')
    },
  ],
  [
    'a length of eight exabytes',
    1009,
    (raw) => raw.socket.write(Buffer.from([0x81, 0xff, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 2, 3, 4])),
  ],
  ['a binary frame', 4400, (raw) => raw.send(WebSocketOpcode.binary, PING)],
  ['no JSON', 4400, (raw) => raw.send(WebSocketOpcode.text, 'hello')],
  ['an empty frame', 4400, (raw) => raw.send(WebSocketOpcode.text, '')],
]

for (const [what, code, send] of invalidFrameCases) {
  test(`the WebSocket server closes only the offending socket, with code ${code}, after receiving ${what}`, async () => {
    const raw = await connectRawSocket()
    const bystander = await connectRawSocket()
    send(raw)
    expect(await raw.closeCode()).toBe(code)
    await expectAlive(bystander)
  })
}

test('the WebSocket server keeps the socket open for a frame of the maximum size, and rejects only its oversized record', async () => {
  const raw = await connectRawSocket()
  const head = '{"op":"produce","id":"big","topic":"t","records":[{"value":"'
  const tail = '"}]}'
  const value = 'a'.repeat(FRAME_BYTES_MAX - head.length - tail.length)
  raw.send(WebSocketOpcode.text, head + value + tail)
  await raw.until(() => raw.messages.some(({ id }) => id === 'big'))
  expect(raw.messages.at(-1)).toMatchObject({ op: 'error', problem: { code: 'record-too-large' } })
})

test('the WebSocket server responds to a close frame with a close frame', async () => {
  const raw = await connectRawSocket()
  raw.send(WebSocketOpcode.close, Buffer.from([0x03, 0xe8]))
  expect(await raw.closeCode()).toBe(1000)
})

test('the WebSocket server responds to every ping in a flood without blocking other clients', async () => {
  const raw = await connectRawSocket()
  const bystander = await connectRawSocket()
  const pings = Buffer.concat(
    Array.from({ length: 1_000 }, (_, i) => encodeWebSocketFrame(WebSocketOpcode.ping, `${i}`)),
  )
  for (let i = 0; i < 20; i++) raw.socket.write(pings)
  await expectAlive(bystander)
  await raw.until(() => raw.frames.filter(({ opcode }) => opcode === WebSocketOpcode.pong).length === 20_000)
  await expectAlive(raw)
})

for (const [what, flood] of [
  ['pings', encodeWebSocketFrame(WebSocketOpcode.ping, 'p'.repeat(125))],
  ['ping operations', encodeWebSocketFrame(WebSocketOpcode.text, JSON.stringify({ op: 'ping', id: 'p'.repeat(64) }))],
  ['wrong operations', encodeWebSocketFrame(WebSocketOpcode.text, '{"op":"x"}')],
] as const) {
  test(`the WebSocket server bounds memory and disconnects a client that sends a flood of ${what} and never reads`, async () => {
    const raw = await connectRawSocket()
    const bystander = await connectRawSocket()
    raw.socket.pause()
    const before = residentBytes()
    const block = Buffer.concat(Array.from({ length: 2_000 }, () => flood))
    let written = 0
    let isOver = false
    raw.socket.on('close', () => (isOver = true))
    const pour = (): void => {
      while (!isOver && written < 100 << 20) {
        written += block.length
        if (!raw.socket.write(block)) return void raw.socket.once('drain', pour)
      }
    }
    pour()
    await expectAlive(bystander)
    let peak = 0
    await pollUntilTrue(Date.now() + 15_000, async () => {
      peak = Math.max(peak, residentBytes())
      return (await countOpenSockets()) === 1
    })
    await expectAlive(bystander)
    expect(peak - before).toBeLessThan(150 << 20)
  })
}

function residentBytes(): number {
  if (process.platform !== 'linux')
    return Number(Bun.spawnSync(['ps', '-o', 'rss=', '-p', `${broker.pid}`]).stdout.toString()) * 1024
  const status = readFileSync(`/proc/${broker.pid}/status`, 'utf8')
  return Number(/VmRSS:\s+(\d+) kB/.exec(status)![1]) * 1024
}

async function countOpenSockets(): Promise<number> {
  const text = await (await fetch(`${broker.url}/metrics`)).text()
  return Number(/^naru_push_sockets(?:\{[^}]*\})? (\d+)/m.exec(text)![1])
}
