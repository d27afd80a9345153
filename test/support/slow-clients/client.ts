// A client that moves the bytes of one row at a limited rate, or stops in the middle of them.

import { connect, type Socket } from 'node:net'
import type { Row, Seat } from './rows.ts'

/** A stalled writer keeps back this much of its request. */
const WITHHELD_BYTES = 100
const STALLING_WRITER_BYTES_PER_S = 20_000_000
/** The runtime copies what a socket does not take at once. */
const PIECE_BYTES = 256 * 1024
const TAIL_BYTES = 512
const EMPTY_KAFKA_BYTES_MAX = 1_000

export class SlowClient {
  receivedBytes = 0
  /** The HTTP status of the response, or 0. */
  status = 0
  isClosed = false
  readonly #port: number
  readonly #socket: Socket
  readonly #row: Row
  readonly #seat: Seat
  readonly #bytesPerS: number
  #isEmpty = false
  #unsent: Buffer[] = []
  /** The bytes that the client may move now. */
  #allowedBytes = 0
  #tail = ''

  /** With a rate of 0, a reader reads nothing but a handshake, and a writer sends all but the end of its request. */
  constructor(port: number, row: Row, seat: Seat, bytesPerS: number) {
    this.#port = port
    this.#row = row
    this.#seat = seat
    this.#bytesPerS = bytesPerS
    this.#socket = connect(port, '127.0.0.1')
    this.#socket.on('error', () => {}).on('close', () => (this.isClosed = true))
    this.#socket.on('data', (bytes: Buffer) => this.#onData(bytes))
    if (row.afterHandshake !== undefined) this.#socket.write(Buffer.concat(row.request(seat)))
    else this.#begin(row.request(seat))
  }

  toString(): string {
    return `${this.#row.name}: status ${this.status}, ${this.receivedBytes} bytes, ending in ${this.#tail}`
  }

  /** True if a reader has received a record, or a WebSocket writer has stored one. */
  get hasRecord(): boolean {
    if (this.#row.direction === 'in') return this.#tail.includes('"op":"produced"')
    return this.receivedBytes >= this.#seat.value.length
  }

  /** True if the broker has responded, and expects the client to ask again. */
  get isRefused(): boolean {
    if (this.#row.direction === 'in') return this.isClosed || this.#tail.includes('"busy"')
    return this.status === 503 || (this.#row.mayBeEmpty === true && this.#isEmpty)
  }

  retry(): SlowClient {
    this.close()
    return new SlowClient(this.#port, this.#row, this.#seat, this.#bytesPerS)
  }

  #begin(request: Buffer[]): void {
    if (this.#row.direction === 'out') {
      this.#socket.write(Buffer.concat(request))
      this.#socket.pause()
    } else if (this.#bytesPerS > 0) this.#unsent = request
    else {
      const largest = request.reduce((a, b) => (b.length > a.length ? b : a))
      this.#unsent = [...request.slice(0, request.indexOf(largest)), largest.subarray(0, -WITHHELD_BYTES)]
    }
  }

  #onData(bytes: Buffer): void {
    const isFirst = this.receivedBytes === 0
    this.receivedBytes += bytes.length
    this.#tail = (this.#tail + bytes.subarray(-TAIL_BYTES).toString('latin1')).slice(-TAIL_BYTES)
    if (isFirst && this.#row.port === 'http') this.status = Number(bytes.toString('latin1', 9, 12))
    if (isFirst)
      this.#isEmpty =
        this.#row.port === 'http' ? bytes.includes('\r\n\r\n{}') : bytes.readUInt32BE(0) < EMPTY_KAFKA_BYTES_MAX
    if (isFirst && this.#row.afterHandshake !== undefined) return this.#begin(this.#row.afterHandshake(this.#seat))
    if (this.#row.direction === 'in') return
    this.#allowedBytes -= bytes.length
    if (this.#allowedBytes <= 0) this.#socket.pause()
  }

  /** Moves the bytes that the rate allows for the elapsed time. Unused time is saved for one second at most. */
  advance(elapsedMs: number): void {
    const bytesPerS = this.#bytesPerS || (this.#row.direction === 'in' ? STALLING_WRITER_BYTES_PER_S : 0)
    this.#allowedBytes = Math.min(bytesPerS, this.#allowedBytes + (bytesPerS * elapsedMs) / 1_000)
    if (this.#allowedBytes <= 0) return
    this.#socket.resume()
    while (this.#unsent.length > 0 && this.#allowedBytes >= 1 && !this.#socket.writableNeedDrain && !this.isClosed) {
      const piece = this.#unsent[0].subarray(0, Math.min(PIECE_BYTES, Math.floor(this.#allowedBytes)))
      this.#socket.write(piece)
      this.#allowedBytes -= piece.length
      this.#unsent[0] = this.#unsent[0].subarray(piece.length)
      if (this.#unsent[0].length === 0) this.#unsent.shift()
    }
  }

  close(): void {
    this.#socket.destroy()
  }
}
