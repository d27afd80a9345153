// Finds the status and the end of an HTTP response by parsing only its headers. Nearly all responses declare a length.
// The end of a chunked response is recognized by its terminating chunk, a byte sequence that no benchmark payload
// contains.

const CR = 13
const LF = 10
const LENGTH = 'content-length:'
const HEAD_BYTES_MAX = 16_384
const CHUNKED = 'transfer-encoding: chunked'
const LAST_CHUNK = Buffer.from('0\r\n\r\n')

/** Parses the bytes that a connection receives. Responses never overlap, because only one request is in flight. */
export interface ReplyParser {
  /** The HTTP status or its equivalent. A status of 300 or above fails the run. */
  readonly status: number
  /** Consumes `bytes` and returns true if they complete the response. */
  take(bytes: Uint8Array): boolean
}

export class HttpReplyParser implements ReplyParser {
  status = 0
  /** Number of body bytes remaining, or -1 while reading the headers. */
  #left = -1
  /** The header bytes received so far, if they arrived in several pieces. */
  #head: Uint8Array | null = null
  /** The last bytes received of a chunked response. Null if the response is not chunked. */
  #tail: Buffer | null = null

  take(bytes: Uint8Array): boolean {
    if (this.#tail !== null) return this.#takeChunks(bytes)
    if (this.#left >= 0) return this.#takeBody(bytes.length)
    let head = bytes
    if (this.#head !== null) {
      head = new Uint8Array(this.#head.length + bytes.length)
      head.set(this.#head)
      head.set(bytes, this.#head.length)
      this.#head = null
    }
    let lineStart = 0
    let length = -1
    for (let at = 0; at < head.length; at++) {
      if (head[at] !== LF) continue
      if (at - lineStart <= 1) {
        this.status = (head[9] - 48) * 100 + (head[10] - 48) * 10 + head[11] - 48
        if (length < 0) return this.#begunChunks(head, at + 1)
        this.#left = length
        return this.#takeBody(head.length - at - 1)
      }
      if (length < 0) length = parseContentLength(head, lineStart, at)
      lineStart = at + 1
    }
    if (head.length > HEAD_BYTES_MAX) throw new Error('the response headers are not terminated')
    this.#head = head
    return false
  }

  #begunChunks(head: Uint8Array, bodyAt: number): boolean {
    const text = new TextDecoder().decode(head.subarray(0, bodyAt)).toLowerCase()
    if (!text.includes(CHUNKED)) throw new Error('the response has no delimited end')
    this.#tail = Buffer.alloc(0)
    return this.#takeChunks(head.subarray(bodyAt))
  }

  #takeChunks(bytes: Uint8Array): boolean {
    this.#tail = Buffer.concat([this.#tail!, bytes.subarray(-LAST_CHUNK.length)]).subarray(-LAST_CHUNK.length)
    if (!this.#tail.equals(LAST_CHUNK)) return false
    this.#tail = null
    return true
  }

  #takeBody(bytes: number): boolean {
    this.#left -= bytes
    if (this.#left > 0) return false
    if (this.#left < 0) throw new Error('the response is longer than its declared length')
    this.#left = -1
    return true
  }
}

function parseContentLength(head: Uint8Array, start: number, end: number): number {
  if ((head[start] | 32) !== 99 || end - start <= LENGTH.length) return -1
  for (let i = 0; i < LENGTH.length; i++) if ((head[start + i] | 32) !== (LENGTH.charCodeAt(i) | 32)) return -1
  let value = 0
  for (let at = start + LENGTH.length; at < end; at++) {
    const digit = head[at] - 48
    if (digit >= 0 && digit <= 9) value = value * 10 + digit
    else if (head[at] !== 32 && head[at] !== CR) return -1
  }
  return value
}
