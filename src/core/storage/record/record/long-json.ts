// Validates JSON that is too long for one step of the event loop. It walks objects, arrays and strings itself, so that it
// can pause, and leaves names, numbers and literals to the ordinary scanner, whose results it reproduces.

import { limits } from '../../../foundation/base/index.ts'
import {
  createInt32ViewForJsonScan,
  skipEscape,
  skipJsonName,
  skipJsonSpace,
  skipJsonValue,
  skipUnescapedJsonText,
} from './json.ts'

const STEP_BYTES = 8 * 1024
const QUOTE = 0x22
const COMMA = 0x2c
const OPEN_ARRAY = 0x5b
const BACKSLASH = 0x5c
const CLOSE_ARRAY = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/** Yields to the event loop if that is due. */
export type Pause = () => Promise<void> | undefined

export interface JsonScanObserver {
  /** Called before each value. The outermost has depth 0. `nameAt` is -1 unless the value belongs to a field. */
  onStart(start: number, depth: number, nameAt: number): void
  /**
   * Called for each string, array and object when it ends or turns out to be invalid. `result` is that of
   * `skipJsonValue` for any `depthMax` of at least `height`.
   */
  onEnd(start: number, result: number, height: number): void
}

/** Returns the same as `isJson`. */
export async function isLongJson(bytes: Uint8Array, pause: Pause): Promise<boolean> {
  const after = await new LongJsonScanner(bytes, limits.JSON_DEPTH_MAX).skipValue(0, pause)
  return after >= 0 && skipJsonSpace(bytes, after, bytes.length) === bytes.length
}

export class LongJsonScanner {
  readonly #bytes: Uint8Array
  readonly #words: Int32Array
  readonly #depthMax: number
  readonly #observer: JsonScanObserver | undefined
  /** The start of each open value, outermost first, and the levels of nesting seen in it. Only the last can be a string. */
  readonly #starts: number[] = []
  readonly #heights: number[] = []

  constructor(bytes: Uint8Array, depthMax: number, observer?: JsonScanObserver) {
    this.#bytes = bytes
    this.#words = createInt32ViewForJsonScan(bytes)
    this.#depthMax = depthMax
    this.#observer = observer
  }

  /** Returns the same as `skipJsonValue`. The bytes must not change meanwhile. */
  async skipValue(at: number, pause: Pause, stepBytes: number = STEP_BYTES): Promise<number> {
    do {
      await pause()
      at = this.#step(at, Math.min(at + stepBytes, this.#bytes.length))
    } while (at >= 0 && this.#starts.length > 0)
    while (this.#starts.length > 0) this.#close(at)
    return at
  }

  /** The first byte of the innermost open value, or 0. */
  get #opener(): number {
    const depth = this.#starts.length
    return depth === 0 ? 0 : this.#bytes[this.#starts[depth - 1]]
  }

  get #closer(): number {
    return this.#opener === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY
  }

  #step(at: number, stepEnd: number): number {
    do at = this.#opener === QUOTE ? this.#continueString(at, stepEnd) : this.#enterElement(at)
    while (at >= 0 && at < stepEnd && this.#starts.length > 0)
    return at
  }

  #enterElement(at: number): number {
    const bytes = this.#bytes
    const end = bytes.length
    const nameAt = this.#opener === OPEN_OBJECT ? skipJsonSpace(bytes, at, end) : -1
    if (nameAt >= 0) at = skipJsonName(bytes, nameAt, end, this.#words)
    if (at < 0) return at
    at = skipJsonSpace(bytes, at, end)
    this.#observer?.onStart(at, this.#starts.length, nameAt)
    const first = bytes[at]
    if (first !== QUOTE && first !== OPEN_OBJECT && first !== OPEN_ARRAY)
      return this.#leaveElement(skipJsonValue(bytes, at, end))
    this.#starts.push(at)
    this.#heights.push(first === QUOTE ? 0 : 1)
    if (first === QUOTE) return at + 1
    if (this.#starts.length > this.#depthMax) {
      // A scan with another limit would have another result.
      this.#heights.fill(Infinity)
      return -1 - at
    }
    at = skipJsonSpace(bytes, at + 1, end)
    return bytes[at] === this.#closer ? this.#leaveElement(at) : at
  }

  #continueString(at: number, stepEnd: number): number {
    const bytes = this.#bytes
    if (at === bytes.length) return -1 - at
    at = skipUnescapedJsonText(bytes, at, stepEnd, this.#words)
    if (at === stepEnd) return at
    if (bytes[at] === BACKSLASH) return skipEscape(bytes, at + 1, bytes.length)
    if (bytes[at] !== QUOTE) return -1 - at
    this.#close(at + 1)
    return this.#leaveElement(at + 1)
  }

  /** Skips the closing brackets and the comma after a value. */
  #leaveElement(at: number): number {
    const bytes = this.#bytes
    while (at >= 0 && this.#starts.length > 0) {
      at = skipJsonSpace(bytes, at, bytes.length)
      if (bytes[at] === COMMA) return at + 1
      if (bytes[at] !== this.#closer) return -1 - at
      this.#close(++at)
    }
    return at
  }

  #close(result: number): void {
    const heights = this.#heights
    const start = this.#starts.pop()!
    const height = heights.pop()!
    const parent = heights.length - 1
    if (parent >= 0) heights[parent] = Math.max(heights[parent], height + 1)
    this.#observer?.onEnd(start, result, height)
  }
}
