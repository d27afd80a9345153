// As much to be produced as the broker takes at once: a large body beyond is refused with nothing done, and taken when there is room. Small
// bodies have a part of the room of their own, and get by.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { connect, type Socket } from 'node:net'
import { BrokerProcess, scratchFolder, until } from '../../support/broker-process.ts'

/** Four of them are all that large bodies may have. */
const UPLOADS = 4
const BODY_BYTES = 14 << 20
const SMALL_BYTES = 100
/** More than a small body has. */
const LARGE_BYTES = 512 << 10

let scratch: ReturnType<typeof scratchFolder>
let broker: BrokerProcess
const sockets: Socket[] = []

beforeEach(async () => {
  scratch = scratchFolder('room')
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

/** All of a body but its last byte; resolves when the kernel has taken it. */
function nearlyAll(): Promise<void> {
  const socket = connect(broker.port, '127.0.0.1')
  sockets.push(socket)
  socket.on('error', () => {})
  const head = `POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n`
  socket.write(`${head}Content-Length: ${BODY_BYTES}\r\n\r\n`)
  return new Promise((resolve) => socket.write(Buffer.alloc(BODY_BYTES - 1), () => resolve()))
}

test('large bodies that fill the room hold up other large ones, which are refused, until one of them is gone', async () => {
  expect((await post(LARGE_BYTES)).status).toBe(200)
  await Promise.all(Array.from({ length: UPLOADS }, nearlyAll))
  let refusal!: Response
  await until(Date.now() + 15_000, async () => {
    refusal = await post(LARGE_BYTES)
    return refusal.status !== 200
  })
  expect(refusal.status).toBe(503)
  expect(refusal.headers.get('retry-after')).not.toBeNull()
  expect(await refusal.json()).toMatchObject({ code: 'busy', outcome: 'none', retryable: true })
  expect((await post(SMALL_BYTES)).status).toBe(200)
  expect((await fetch(`${broker.url}/v1/topics/t/records`)).status).toBe(200)

  const waiting = post(LARGE_BYTES)
  sockets[0].destroy()
  expect((await waiting).status).toBe(200)
  expect((await post(LARGE_BYTES)).status).toBe(200)
}, 30_000)

const RECORD = JSON.stringify({ value: 'v'.repeat(128 << 10) })
const BODY_RECORDS = 110
const BODY = Buffer.from(`[${Array.from({ length: BODY_RECORDS }, () => RECORD).join()}]`)

/** Bodies of a size that are sent as slowly as each other. */
const PIECES = 14
const PIECE_BYTES = Math.ceil(BODY.length / PIECES)

const CLOSED = 'closed'

/** A body that is sent piece by piece; a broker that refuses it may close the connection before its end. */
class Upload {
  readonly status: Promise<string>
  readonly #socket = connect(broker.port, '127.0.0.1')

  constructor() {
    sockets.push(this.#socket)
    this.#socket.write(`POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n`)
    this.#socket.write(`Content-Length: ${BODY.length}\r\n\r\n`)
    this.status = new Promise((resolve, reject) => {
      this.#socket.once('data', (bytes) => resolve(bytes.toString().split(' ')[1]))
      this.#socket.once('close', () => reject(new Error('closed without an answer')))
      // Sending on where the broker has closed may fail before its answer is seen.
      this.#socket.on('error', () => resolve(CLOSED))
    })
    this.status.catch(() => {})
  }

  /** Resolves when the kernel has taken it, or the broker has answered. */
  send(piece: number): Promise<unknown> {
    const bytes = BODY.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES)
    const written = new Promise<void>((resolve) => this.#socket.write(bytes, () => resolve()))
    return Promise.race([written, this.status])
  }
}

async function recordsOf(): Promise<number> {
  const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', '/v1/topics/t/partitions/0')
  return highWatermark
}

test('more large bodies at once than there is room for: those that fit are taken, the others are refused with nothing done', async () => {
  const before = await recordsOf()
  const uploads = Array.from({ length: 3 * UPLOADS }, () => new Upload())
  for (let piece = 0; piece < PIECES; piece++) await Promise.all(uploads.map((upload) => upload.send(piece)))
  const statuses = await Promise.all(uploads.map(({ status }) => status))
  const taken = statuses.filter((status) => status === '200').length
  expect(taken).toBeGreaterThanOrEqual(UPLOADS - 1)
  expect(statuses.filter((status) => !['200', '503', CLOSED].includes(status))).toEqual([])
  expect(await recordsOf()).toBe(before + taken * BODY_RECORDS)
}, 30_000)
