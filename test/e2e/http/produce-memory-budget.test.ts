// Tests the memory budget for produce request bodies. If the budget is exhausted, the broker rejects a large body
// without storing anything, and accepts it once memory is free. Small bodies have a reserved share and are still
// accepted.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { connect, type Socket } from 'node:net'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

/** Number of `BODY_BYTES` uploads that exhaust the budget for large bodies, and their topic's spare memory. */
const UPLOADS = 29
/** A stalled body of this size keeps its memory for half a minute, although others wait. */
const BODY_BYTES = 2 << 20
const SMALL_BYTES = 100
/** A body size above the limit for small bodies. */
const LARGE_BYTES = 512 << 10

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess
const sockets: Socket[] = []

beforeEach(async () => {
  scratch = createScratchFolder('room')
  broker = await BrokerProcess.start({ data: scratch.folder })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
})

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy()
  await broker.kill()
  scratch.remove()
})

function post(bytes: number): Promise<Response> {
  return fetch(`${broker.url}/v1/topics/t/records`, {
    method: 'POST',
    body: 'x'.repeat(bytes),
    headers: { 'content-type': 'text/plain' },
  })
}

/** Sends all but the last byte of a large body. Resolves when the kernel has accepted the data. */
function sendAllButLastByte(): Promise<void> {
  const socket = connect(broker.port, '127.0.0.1')
  sockets.push(socket)
  socket.on('error', () => {})
  const head = `POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n`
  socket.write(`${head}Content-Length: ${BODY_BYTES}\r\n\r\n`)
  return new Promise((resolve) => socket.write(Buffer.alloc(BODY_BYTES - 1), () => resolve()))
}

test('a broker low on request body memory rejects large bodies, accepts small ones and recovers when an upload disconnects', async () => {
  expect((await post(LARGE_BYTES)).status).toBe(200)
  await Promise.all(Array.from({ length: UPLOADS }, sendAllButLastByte))
  let refusal!: Response
  await pollUntilTrue(Date.now() + 15_000, async () => {
    refusal = await post(LARGE_BYTES)
    return refusal.status !== 200
  })
  expect(refusal.status).toBe(503)
  expect(refusal.headers.get('retry-after')).not.toBeNull()
  expect(await refusal.json()).toMatchObject({ code: 'busy', outcome: 'none', retryable: true })
  expect((await post(SMALL_BYTES)).status).toBe(200)
  expect((await fetch(`${broker.url}/v1/topics/t/records`)).status).toBe(200)
  const otherTopic = await fetch(`${broker.url}/v1/topics/u/records`, { method: 'POST', body: 'x'.repeat(LARGE_BYTES) })
  expect(otherTopic.ok).toBe(true)

  const waiting = post(LARGE_BYTES)
  sockets[0].destroy()
  expect((await waiting).status).toBe(200)
  expect((await post(LARGE_BYTES)).status).toBe(200)
})

const RECORD = JSON.stringify({ value: 'v'.repeat(128 << 10) })
const BODY_RECORDS = 110
const BODY = Buffer.from(`[${Array.from({ length: BODY_RECORDS }, () => RECORD).join()}]`)

/** Number of such bodies that the budget can hold. */
const FITTING_BODIES = 4

/** Number of pieces per body. All uploads send their pieces in lockstep. */
const PIECES = 14
const PIECE_BYTES = Math.ceil(BODY.length / PIECES)

const CLOSED = 'closed'

/**
 * An upload that sends its body piece by piece. If the broker rejects it, the connection may close before the body is
 * complete.
 */
class PiecewiseUpload {
  readonly status: Promise<string>
  readonly #socket = connect(broker.port, '127.0.0.1')

  constructor() {
    sockets.push(this.#socket)
    this.#socket.write(`POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n`)
    this.#socket.write(`Content-Length: ${BODY.length}\r\n\r\n`)
    this.status = new Promise((resolve, reject) => {
      this.#socket.once('data', (bytes) => resolve(bytes.toString().split(' ')[1]))
      this.#socket.once('close', () => reject(new Error('closed without an answer')))
      // A write to a connection that the broker has closed may fail before the response arrives.
      this.#socket.on('error', () => resolve(CLOSED))
    })
    this.status.catch(() => {})
  }

  /** Sends one piece. Resolves when the kernel has accepted it or the broker has responded. */
  send(piece: number): Promise<unknown> {
    const bytes = BODY.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES)
    const written = new Promise<void>((resolve) => this.#socket.write(bytes, () => resolve()))
    return Promise.race([written, this.status])
  }
}

async function fetchHighWatermark(): Promise<number> {
  const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', '/v1/topics/t/partitions/0')
  return highWatermark
}

test('if concurrent large bodies exceed the budget, stores those that fit and rejects the rest without storing records', async () => {
  const before = await fetchHighWatermark()
  const uploads = Array.from({ length: 3 * FITTING_BODIES }, () => new PiecewiseUpload())
  for (let piece = 0; piece < PIECES; piece++) await Promise.all(uploads.map((upload) => upload.send(piece)))
  const statuses = await Promise.all(uploads.map(({ status }) => status))
  const taken = statuses.filter((status) => status === '200').length
  expect(taken).toBeGreaterThanOrEqual(FITTING_BODIES - 1)
  expect(statuses.filter((status) => !['200', '503', CLOSED].includes(status))).toEqual([])
  expect(await fetchHighWatermark()).toBe(before + taken * BODY_RECORDS)
})
