// Lets the synchronous parsers read a large record without holding the event loop. A prescan does their slow work in
// advance, in time slices. While `apply` runs a parser, the functions below look up its results. Whatever the prescan has
// not recorded is computed directly, so a parser returns the same records and errors with and without it.

import { limits, TimeSlicer } from '../../../core/foundation/base/index.ts'
import {
  type JsonScanObserver,
  LongJsonScanner,
  type Pause,
  skipJsonSpace,
  skipJsonString,
  skipJsonValue,
} from '../../../core/storage/record/index.ts'
import { waitForParseTurn } from '../parse-turns.ts'
import { parseJsonStringSpan } from './json-text.ts'
import { asPlainUint8Array } from './plain-bytes.ts'
import { hasLineBreak, SingleLineCopy } from './single-line-copy.ts'

/** Shorter values are not recorded, because scanning them again is quick. */
const LONG_VALUE_BYTES = 64 * 1024
/** A value in `{"records":[{"value":…}]}` is enclosed in three levels. */
const DEPTH_MAX = limits.JSON_DEPTH_MAX + 3
const PARSE_CLOCK = {
  monotonic: (): number => performance.now(),
  yieldToEventLoop: (run: () => void): void => void waitForParseTurn().then(run),
}

type Pointer = readonly string[]

/** Set only for the duration of a synchronous call, so that no request can see the prescan of another. */
let applied: JsonPrescan | null = null

/** Returns the prescan that is being applied to the memory of `bytes`, or null. */
export function prescanOf(bytes: Uint8Array): JsonPrescan | null {
  return applied !== null && applied.bytes.buffer === bytes.buffer ? applied : null
}

/** Returns the same as `skipJsonValue`. */
export function skipPrescannedValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  words?: Int32Array,
  depthMax: number = limits.JSON_DEPTH_MAX,
): number {
  return prescanOf(bytes)?.skip(bytes, start, end, depthMax) ?? skipJsonValue(bytes, start, end, words, depthMax)
}

/** The methods take a `view` of the same memory as `bytes`. Their positions are relative to that view. */
export class JsonPrescan implements JsonScanObserver {
  readonly bytes: Uint8Array
  readonly #longValueBytes: number
  readonly #trackers: readonly PointerTracker[]
  /** The long values by their start. Outermost values also have the position that each tracker has found. */
  readonly #values = new Map<number, { result: number; height: number; found?: number[] }>()
  #singleLine: SingleLineCopy | null = null

  private constructor(bytes: Uint8Array, pointers: readonly Pointer[], longValueBytes: number) {
    this.bytes = bytes
    this.#trackers = pointers.map((steps) => new PointerTracker(bytes, steps))
    this.#longValueBytes = longValueBytes
  }

  /** Scans a sequence of JSON values up to the first error. `bytes` must not change while the result is in use. */
  static async of(
    bytes: Uint8Array,
    pointers: readonly Pointer[] = [],
    longValueBytes: number = LONG_VALUE_BYTES,
  ): Promise<JsonPrescan> {
    const prescan = new JsonPrescan(asPlainUint8Array(bytes), pointers, longValueBytes)
    const slices = new TimeSlicer(PARSE_CLOCK)
    await prescan.#scan(() => slices.pause())
    return prescan
  }

  /** Runs a synchronous parser with the results of a prescan, if there is one. */
  static apply<Result>(prescan: JsonPrescan | null, parse: () => Result): Result {
    applied = prescan
    try {
      return parse()
    } finally {
      applied = null
    }
  }

  async #scan(pause: Pause): Promise<void> {
    const { bytes } = this
    const scanner = new LongJsonScanner(bytes, DEPTH_MAX, this)
    for (let at = 0; at >= 0;) {
      const start = skipJsonSpace(bytes, at, bytes.length)
      at = await scanner.skipValue(start, pause)
      const value = this.#values.get(start)
      if (value === undefined) continue
      value.found = this.#trackers.map(({ found }) => found)
      if (at >= 0 && hasLineBreak(bytes.subarray(start, at)))
        this.#singleLine ??= await SingleLineCopy.of(bytes, this.#longValueBytes, pause)
    }
  }

  onStart(start: number, depth: number, nameAt: number): void {
    for (const tracker of this.#trackers) tracker.visit(start, depth, nameAt)
  }

  onEnd(start: number, result: number, height: number): void {
    if (Math.abs(result) - start >= this.#longValueBytes) this.#values.set(start, { result, height })
  }

  /** Returns the result of `skipJsonValue`, or undefined if it is not known. */
  skip(view: Uint8Array, start: number, end: number, depthMax: number): number | undefined {
    const shift = this.#shiftOf(view)
    const value = this.#values.get(start + shift)
    if (value === undefined || value.height > depthMax || end + shift > this.bytes.length) return undefined
    const stop = (value.result < 0 ? -1 - value.result : value.result) - shift
    if (stop > end) return undefined
    return value.result < 0 ? -1 - stop : stop
  }

  /** Returns the start of what a pointer selects in the valid value at `start`: -1 for nothing, undefined if not known. */
  find(view: Uint8Array, start: number, pointer: Pointer): number | undefined {
    const shift = this.#shiftOf(view)
    const found = this.#values.get(start + shift)?.found?.[this.#trackers.findIndex(({ steps }) => steps === pointer)]
    return found === undefined || found < 0 ? found : found - shift
  }

  /** Returns a long value without its line breaks, or undefined if that has not been prepared. */
  withoutLineBreaks(view: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const shift = this.#shiftOf(view)
    return this.#values.has(start + shift) ? this.#singleLine?.rangeOf(start + shift, end + shift) : undefined
  }

  #shiftOf(view: Uint8Array): number {
    return view.byteOffset - this.bytes.byteOffset
  }
}

/** Follows a JSON Pointer through a scan. The last of duplicate fields wins. */
class PointerTracker {
  readonly steps: Pointer
  /** The start of the selected value, or -1. */
  found = -1
  readonly #bytes: Uint8Array
  /** For each open value on the pointer's path, the number of its elements so far. */
  readonly #counts: number[] = []

  constructor(bytes: Uint8Array, steps: Pointer) {
    this.#bytes = bytes
    this.steps = steps
  }

  visit(start: number, depth: number, nameAt: number): void {
    const counts = this.#counts
    if (depth > counts.length || depth > this.steps.length) return
    counts.length = depth
    if (depth > 0) {
      const index = counts[depth - 1]++
      const bytes = this.#bytes
      const name = nameAt < 0 ? String(index) : parseJsonStringSpan(bytes, nameAt, skipJsonString(bytes, nameAt, start))
      if (name !== this.steps[depth - 1]) return
    }
    counts.push(0)
    this.found = depth === this.steps.length ? start : -1
  }
}
