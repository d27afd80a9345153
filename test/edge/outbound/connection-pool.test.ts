// Tests the HTTP client of push requests against scripted loopback servers.

import { afterEach, describe, expect, test } from 'bun:test'
import { Buffer } from 'node:buffer'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { HttpConnectionPool, type HttpExchangeResult } from '../../../src/edge/outbound/connection-pool.ts'
import { HttpResponseParser, parseRetryAfterMs } from '../../../src/edge/outbound/response-parser.ts'

const REQUEST = Buffer.from('POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n')
const OK = 'HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok'
const CHUNKED = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n'
const cleanups: (() => void)[] = []
afterEach(() => cleanups.splice(0).forEach((cleanUp) => cleanUp()))

interface ScriptedServer {
  readonly sockets: Socket[]
  exchange(timeoutMs?: number, request?: Uint8Array): Promise<HttpExchangeResult>
}

/** Starts a server that calls `onRequest` for each request, with the number of that request on its connection. */
async function startServer(onRequest: (socket: Socket, count: number) => void): Promise<ScriptedServer> {
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    let count = 0
    sockets.push(socket)
    socket.on('error', () => {}).on('data', () => onRequest(socket, ++count))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  cleanups.push(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  const pool = new HttpConnectionPool()
  const destination = { address: '127.0.0.1', port: (server.address() as AddressInfo).port, tlsHost: null }
  return {
    sockets,
    exchange: (timeoutMs = 30_000, request = REQUEST) => pool.exchange(destination, request, timeoutMs, 30_000),
  }
}

test.each([
  ['a body with a length', OK, 200, 'reusable'],
  ['a chunked body with a trailer', `${CHUNKED}2;x=y\r\nok\r\nA\r\n0123456789\r\n0\r\nx: y\r\n\r\n`, 200, 'reusable'],
  ['interim responses', `HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nlink: x\r\n\r\n${OK}`, 200, 'reusable'],
  ['status 204 and no reason phrase', 'HTTP/1.1 204\r\n\r\n', 204, 'reusable'],
  ['bare line feeds', 'HTTP/1.1 202 Accepted\ncontent-length: 0\n\n', 202, 'reusable'],
  ['Connection: close', 'HTTP/1.1 500 x\r\nConnection: Close\r\ncontent-length: 0\r\n\r\n', 500, 'unusable'],
  ['HTTP/1.0', 'HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n', 200, 'unusable'],
  ['a body without a length', 'HTTP/1.1 200 OK\r\n\r\n', 200, 'unusable'],
  ['two lengths', 'HTTP/1.1 200 OK\r\ncontent-length: 5\r\ncontent-length: 0\r\n\r\n', 200, 'unusable'],
  ['a very large body', 'HTTP/1.1 200 OK\r\ncontent-length: 999999999\r\n\r\n', 200, 'unusable'],
  ['an invalid chunk size', `${CHUNKED}zz\r\n`, 200, 'unusable'],
  ['a protocol switch', 'HTTP/1.1 101 Switching\r\n\r\n', 101, 'unusable'],
  ['another protocol', 'SSH-2.0-OpenSSH\r\n', null, 'unusable'],
])(
  'parses an HTTP response with %s, regardless of how its bytes are split into chunks',
  (_, text, status, progress) => {
    const bytes = Buffer.from(text)
    for (let at = 1; at <= bytes.length; at++) {
      const parser = new HttpResponseParser()
      const first = parser.push(bytes.subarray(0, at))
      const last = first === 'incomplete' ? parser.push(bytes.subarray(at)) : first
      expect<unknown>([parser.head?.status ?? null, last]).toEqual([status, progress])
    }
  },
)

test('a connection is not reused if the server sends extra bytes after the response', () => {
  expect(new HttpResponseParser().push(Buffer.from(OK + OK))).toBe('unusable')
})

test('parses Retry-After as seconds or as an HTTP date', () => {
  const nowMs = Date.UTC(2026, 0, 1)
  const values = ['120', 'Thu, 01 Jan 2026 00:01:00 GMT', 'Wed, 31 Dec 2025 00:00:00 GMT', '-1', 'soon', null]
  expect(values.map((value) => parseRetryAfterMs(value, nowMs))).toEqual([120_000, 60_000, 0, null, null, null])
})

test('reuses a connection, and retries the request on a new connection if the server has closed the idle one', async () => {
  const server = await startServer((socket, count) => (count === 3 ? socket.destroy() : socket.write(OK)))
  for (let i = 0; i < 4; i++) expect(await server.exchange()).toMatchObject({ status: 200 })
  expect(server.sockets).toHaveLength(2)
})

test('does not repeat the request if the server closes a new connection without a response', async () => {
  const server = await startServer((socket) => socket.destroy())
  expect(await server.exchange()).toEqual({ kind: 'no-response', reason: expect.stringContaining('closed') })
  expect(server.sockets).toHaveLength(1)
})

test('closes the connection if the server does not respond before the timeout', async () => {
  const server = await startServer((socket, count) => count === 1 && socket.write(OK))
  await server.exchange()
  const closed = new Promise((resolve) => server.sockets[0].on('close', resolve))
  expect(await server.exchange(50)).toEqual({ kind: 'no-response', reason: expect.stringContaining('timeout') })
  await closed
})

test('returns the status of a response even if its body never arrives', async () => {
  const server = await startServer((socket) => socket.write(CHUNKED))
  expect(await server.exchange(600_000)).toMatchObject({ status: 200 })
})

test.each([
  ['body', CHUNKED, `4000\r\n${'x'.repeat(0x4000)}\r\n`, 'response'],
  ['header line', 'HTTP/1.1 200 OK\r\nx: ', 'x'.repeat(0x4000), 'no-response'],
  ['series of interim responses', '', 'HTTP/1.1 100 Continue\r\n\r\n'.repeat(600), 'no-response'],
])('cuts off an endless %s', async (_, start, piece, kind) => {
  const { promise: closed, resolve } = Promise.withResolvers<number>()
  const server = await startServer((socket) => {
    let sentBytes = 0
    const writeMore = (): void => {
      sentBytes += piece.length
      socket.write(piece, (error) => error ?? setImmediate(writeMore))
    }
    socket.on('close', () => resolve(sentBytes)).write(start, writeMore)
  })
  expect<string>((await server.exchange(600_000)).kind).toBe(kind)
  // The bound allows for the socket buffers of the kernel.
  expect(await closed).toBeLessThan(16 << 20)
})

describe('a server that responds before it has read the request', () => {
  /** Larger than the socket buffers of the kernel. */
  const LARGE_REQUEST = Buffer.alloc(24 << 20, 'x')

  test.each([
    ['keeps the connection open', OK],
    [
      'announces that it will close the connection',
      'HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n',
    ],
    ['sends a body without a length', 'HTTP/1.0 200 OK\r\n\r\n'],
    ['does not end its body', CHUNKED],
  ])('and %s receives the whole request', async (_, response) => {
    const { promise: received, resolve } = Promise.withResolvers<number>()
    const server = await startServer((socket, count) => {
      if (count === 1) socket.on('close', () => resolve(socket.bytesRead)).write(response)
      if (socket.bytesRead === LARGE_REQUEST.length) resolve(socket.bytesRead)
    })
    expect(await server.exchange(60_000, LARGE_REQUEST)).toMatchObject({ status: 200 })
    expect(await received).toBe(LARGE_REQUEST.length)
  })

  test.each<[string, (socket: Socket) => void]>([
    ['stops reading', (socket) => socket.pause().write(OK)],
    ['closes the connection', (socket) => socket.pause().write(OK, () => socket.destroy())],
  ])('and %s has not accepted the request', async (_, respond) => {
    const server = await startServer((socket, count) => count === 1 && respond(socket))
    expect((await server.exchange(500, LARGE_REQUEST)).kind).toBe('no-response')
  })

  test('with an error ends the request at once', async () => {
    const server = await startServer((socket) => socket.pause().write('HTTP/1.1 413 x\r\ncontent-length: 0\r\n\r\n'))
    expect(await server.exchange(600_000, LARGE_REQUEST)).toMatchObject({ status: 413 })
  })
})
