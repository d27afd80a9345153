// Parses an HTTP/1.1 response incrementally (RFC 9112). Only the status, `Retry-After` and the start of the body are of
// interest. The rest of the body is skipped, so that the connection can be reused.

import type { Buffer } from 'node:buffer'
import { concatBytes, limits } from '../../core/foundation/base/index.ts'

const STATUS_LINE = /^HTTP\/1\.([01]) ([1-9]\d\d)(?: |$)/
const CHUNK_SIZE = /^([0-9a-f]{1,8})[ \t]*(?:;|$)/i
const LINE_FEED = 0x0a
/** More of the body is kept than is shown, so that a credential at the end of the shown part is recognized. */
const KEPT_BODY_BYTES = 2 * limits.QUEUE_PUSH_RESPONSE_SHOWN_BYTES

export interface HttpResponseHead {
  readonly status: number
  readonly retryAfter: string | null
}

/**
 * The state after a piece of input:
 *
 * - `incomplete`: more input is needed.
 * - `reusable`: the response has ended, and the connection can carry another request.
 * - `unusable`: the connection must be closed. If `head` is still null, the response was invalid.
 */
export type HttpResponseParseStatus = 'incomplete' | 'reusable' | 'unusable'

type Expected = 'status' | 'header' | 'body' | 'chunk-size' | 'chunk' | 'chunk-end' | 'trailer' | 'nothing'

export class HttpResponseParser {
  /** The head of the final response, or null until it is complete. Interim (1xx) responses are skipped. */
  head: HttpResponseHead | null = null
  receivedBytes = 0
  /** The start of the body, or undefined if none has arrived. */
  body: Uint8Array | undefined
  #expected: Expected = 'status'
  #partialLine = ''
  #status = 0
  #retryAfter: string | null = null
  #contentLength: string | null = null
  #transferEncoding: string | null = null
  #keepsAlive = true
  /** Whether only the start of the body is read, because the body is too long or has no length. */
  #isBodyCut = false
  /** The remaining bytes of the body or of the current chunk. */
  #bytesLeft = 0

  push(bytes: Buffer): HttpResponseParseStatus {
    const end = Math.min(bytes.length, limits.QUEUE_PUSH_RESPONSE_BYTES_MAX - this.receivedBytes)
    this.receivedBytes += bytes.length
    let at = 0
    while (at < end && this.#expected !== 'nothing') {
      if (this.#expected === 'body' || this.#expected === 'chunk') {
        const skipped = Math.min(this.#bytesLeft, end - at)
        this.#keep(bytes.subarray(at, at + skipped))
        at += skipped
        this.#bytesLeft -= skipped
        if (this.#bytesLeft === 0) this.#expected = this.#expected === 'body' ? 'nothing' : 'chunk-end'
        continue
      }
      const lineEnd = bytes.indexOf(LINE_FEED, at)
      if (lineEnd < 0 || lineEnd >= end) {
        this.#partialLine += bytes.toString('latin1', at, end)
        break
      }
      const line = (this.#partialLine + bytes.toString('latin1', at, lineEnd)).trimEnd()
      this.#partialLine = ''
      at = lineEnd + 1
      if (!this.#readLine(line)) return 'unusable'
    }
    // Bytes after the end of the response would be mistaken for the response to the next request.
    if (this.#expected === 'nothing') return this.#keepsAlive && at === bytes.length ? 'reusable' : 'unusable'
    // A success does not wait for a body that will not be read to its end.
    if (this.#isBodyCut && this.#status < 300) return 'unusable'
    return this.receivedBytes >= limits.QUEUE_PUSH_RESPONSE_BYTES_MAX ? 'unusable' : 'incomplete'
  }

  #keep(bytes: Uint8Array): void {
    const room = KEPT_BODY_BYTES - (this.body?.length ?? 0)
    if (room <= 0) return
    const part = new Uint8Array(bytes.subarray(0, room))
    this.body = this.body === undefined ? part : concatBytes([this.body, part])
  }

  /** Processes one line. Returns false if parsing cannot continue. */
  #readLine(line: string): boolean {
    switch (this.#expected) {
      case 'status':
        return this.#readStatusLine(line)
      case 'header':
        return line === '' ? this.#endHead() : this.#readHeader(line)
      case 'chunk-size': {
        const size = CHUNK_SIZE.exec(line)
        if (size === null) return false
        this.#bytesLeft = Number.parseInt(size[1], 16)
        this.#expected = this.#bytesLeft === 0 ? 'trailer' : 'chunk'
        return true
      }
      case 'chunk-end':
        this.#expected = 'chunk-size'
        return line === ''
      default:
        if (line === '') this.#expected = 'nothing'
        return true
    }
  }

  #readStatusLine(line: string): boolean {
    const match = STATUS_LINE.exec(line)
    if (match === null) return false
    this.#status = Number(match[2])
    this.#keepsAlive = match[1] === '1'
    this.#retryAfter = this.#contentLength = this.#transferEncoding = null
    this.#expected = 'header'
    return true
  }

  #readHeader(line: string): true {
    const colon = line.indexOf(':')
    const name = line.slice(0, Math.max(colon, 0)).toLowerCase()
    const value = line.slice(colon + 1).trimStart()
    if (name === 'retry-after') this.#retryAfter = value
    else if (name === 'transfer-encoding') this.#transferEncoding = value.toLowerCase()
    else if (name === 'connection') this.#keepsAlive &&= !value.toLowerCase().includes('close')
    else if (name === 'content-length') {
      this.#keepsAlive &&= this.#contentLength === null
      this.#contentLength = value
    }
    return true
  }

  #endHead(): boolean {
    const status = this.#status
    if (status < 200 && status !== 101) {
      this.#expected = 'status'
      return true
    }
    this.head = { status, retryAfter: this.#retryAfter }
    if (status === 101) return false
    if (status === 204 || status === 304) {
      this.#expected = 'nothing'
      return true
    }
    if (this.#transferEncoding !== null) {
      this.#expected = 'chunk-size'
      return this.#transferEncoding === 'chunked' && this.#contentLength === null
    }
    // Without a length, the body ends only when the connection closes.
    const length = /^\d+$/.test(this.#contentLength ?? '') ? Number(this.#contentLength) : Infinity
    this.#isBodyCut = length >= limits.QUEUE_PUSH_RESPONSE_BYTES_MAX
    this.#keepsAlive &&= !this.#isBodyCut
    this.#bytesLeft = this.#isBodyCut ? KEPT_BODY_BYTES : length
    this.#expected = this.#bytesLeft === 0 ? 'nothing' : 'body'
    return true
  }
}

/** Converts a `Retry-After` value, which is in seconds or an HTTP date, to a delay. Returns null if it is invalid. */
export function parseRetryAfterMs(value: string | null, nowMs: number): number | null {
  if (value === null) return null
  if (/^\d+$/.test(value)) return Number(value) * 1_000
  const atMs = value.endsWith(' GMT') ? Date.parse(value) : Number.NaN
  return Number.isNaN(atMs) ? null : Math.max(0, atMs - nowMs)
}
