// A body of lines, read as it arrives: chunks go in, and each line is read when it is whole. Memory is bounded by the longest line. A line
// ends at a line feed, and a carriage return before it belongs to the ending; the last line needs no ending. Faults name the line, blank
// lines counted.
//
// Lines are read where they lie in the chunk. Only a line that reaches over the end of a chunk is put together in memory of the reader.
// Subclasses say what a line means.

import { limits } from '../../../core/base/index.ts'
import { jsonWords } from '../../../core/record/index.ts'
import { plainBytes } from '../json/plain-bytes.ts'
import { bodyFault, type BodyFault } from '../problems/body-fault.ts'

const LINE_FEED = 0x0a
const CARRIAGE_RETURN = 0x0d
const NO_BYTES = new Uint8Array(0)

export abstract class LinedBody {
  /** Lines that were read or begun so far. */
  lineCount = 0
  /** Records handed on so far. */
  recordCount = 0
  /** The beginning of a line whose end has not arrived, and how much of the array it takes. */
  #begun: Uint8Array = NO_BYTES
  #begunBytes = 0
  #fault: BodyFault | null = null

  /** Returns the first fault, after which nothing more is read, or null. The caller may use `chunk` again when this returns. */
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

  /** There are no more chunks: reads the last line, which may have no ending. */
  end(): BodyFault | null {
    return this.#begunBytes > 0 ? this.push(Uint8Array.of(LINE_FEED)) : this.#fault
  }

  /** Called before lines are read from `bytes`, which lasts until the next call. `words` are the same bytes as 32-bit words. */
  protected abstract use(bytes: Uint8Array, words: Int32Array): void

  /** Checks many lines at once, which is cheaper (UTF-8). False: `readLine` has to check each, to find the one that is wrong. */
  protected abstract isSound(bytes: Uint8Array, start: number, end: number): boolean

  /** Reads a line, without its ending. `isSound` is what `isSound` said of the lines around it. */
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

  /** Reads the lines of `start…end`, which are whole. */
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

  /** Adds to the line that has begun. A line that cannot become short enough any more is refused before its end is there. */
  #keep(bytes: Uint8Array, start: number, end: number): void {
    const keptBytes = this.#begunBytes + end - start
    // The ending may take two bytes more.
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
