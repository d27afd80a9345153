// Base class for parsing a line-oriented body as its chunks arrive. Memory use is bounded by the longest line. Lines
// end with LF or CRLF, and the last line needs no terminator. Errors report the line number, including blank lines.
//
// Lines are parsed in place, and only a line that spans chunks is copied. Subclasses interpret each line.

import { limits } from '../../../core/base/index.ts'
import { jsonWords } from '../../../core/record/index.ts'
import { plainBytes } from '../json/plain-bytes.ts'
import { bodyFault, type BodyFault } from '../problems/body-fault.ts'

const LINE_FEED = 0x0a
const CARRIAGE_RETURN = 0x0d
const NO_BYTES = new Uint8Array(0)

export abstract class LinedBody {
  /** The number of lines read or started so far. */
  lineCount = 0
  /** The number of records passed to the sink so far. */
  recordCount = 0
  /** Buffers an incomplete line. `#partialLineBytes` is the length in use. */
  #begun: Uint8Array = NO_BYTES
  #begunBytes = 0
  #fault: BodyFault | null = null

  /**
   * Parses a chunk. Returns the first error, after which all input is ignored, or null. The caller may reuse `chunk`
   * afterwards.
   */
  push(chunk: Uint8Array): BodyFault | null {
    if (this.#fault !== null || chunk.length === 0) return this.#fault
    const bytes = plainBytes(chunk)
    let at = 0
    if (this.#begunBytes > 0) {
      const lineFeed = bytes.indexOf(LINE_FEED)
      at = lineFeed < 0 ? bytes.length : lineFeed + 1
      this.#keep(bytes, 0, at)
      if (lineFeed >= 0) this.#readBegun()
    }
    if (this.#fault === null && at < bytes.length) this.#readChunk(bytes, at)
    return this.#fault
  }

  /** Ends the input and parses the last line, which may lack a terminator. */
  end(): BodyFault | null {
    return this.#begunBytes > 0 ? this.push(Uint8Array.of(LINE_FEED)) : this.#fault
  }

  /** Sets the buffer from which lines are read until the next call. `words` is a 32-bit view of the same bytes. */
  protected abstract use(bytes: Uint8Array, words: Int32Array): void

  /**
   * Validates the encoding of many lines at once, which is cheaper. If it returns false, `readLine` must check each
   * line to find the invalid one.
   */
  protected abstract isSound(bytes: Uint8Array, start: number, end: number): boolean

  /** Parses one line, without its terminator. `isSound` is the result of `prevalidate` for the enclosing range. */
  protected abstract readLine(start: number, end: number, isSound: boolean): BodyFault | null

  #readChunk(bytes: Uint8Array, at: number): void {
    const whole = bytes.lastIndexOf(LINE_FEED) + 1
    if (whole > at) {
      this.#readLines(bytes, jsonWords(bytes), at, whole)
      if (this.#fault !== null) return
      at = whole
    }
    if (at < bytes.length) this.#keep(bytes, at, bytes.length)
  }

  #readBegun(): void {
    const end = this.#begunBytes
    this.#begunBytes = 0
    if (this.#fault === null) this.#readLines(this.#begun, jsonWords(this.#begun), 0, end)
  }

  /** Parses the complete lines in `start…end`. */
  #readLines(bytes: Uint8Array, words: Int32Array, start: number, end: number): void {
    this.use(bytes, words)
    const isSound = this.isSound(bytes, start, end)
    while (start < end) {
      const lineFeed = bytes.indexOf(LINE_FEED, start)
      const lineEnd = lineFeed > start && bytes[lineFeed - 1] === CARRIAGE_RETURN ? lineFeed - 1 : lineFeed
      this.lineCount++
      const fault = lineEnd - start > limits.LINE_BYTES_MAX ? tooLong() : this.readLine(start, lineEnd, isSound)
      if (fault !== null) {
        this.#refuse(fault)
        return
      }
      start = lineFeed + 1
    }
  }

  /** Appends to the incomplete line. A line that already exceeds the limit is rejected without waiting for its end. */
  #keep(bytes: Uint8Array, start: number, end: number): void {
    const keptBytes = this.#begunBytes + end - start
    // Allow two extra bytes for the line terminator.
    if (keptBytes > limits.LINE_BYTES_MAX + 2) {
      this.lineCount++
      this.#refuse(tooLong())
      return
    }
    if (keptBytes > this.#begun.length) {
      const wider = new Uint8Array(Math.max(this.#begun.length * 2, keptBytes))
      wider.set(this.#begun.subarray(0, this.#begunBytes))
      this.#begun = wider
    }
    this.#begun.set(bytes.subarray(start, end), this.#begunBytes)
    this.#begunBytes = keptBytes
  }

  #refuse(fault: BodyFault): void {
    this.#fault = { ...fault, line: this.lineCount, record: this.recordCount }
  }
}

function tooLong(): BodyFault {
  return bodyFault('too-large', '', `the line exceeds the limit of ${limits.LINE_BYTES_MAX} bytes`)
}
