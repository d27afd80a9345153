// Validates a JSON value that is too long for one step of the event loop. It walks the objects and arrays itself, so that
// it can pause, and leaves names and scalars to the ordinary scanner.

import { Buffer, isUtf8 } from 'node:buffer'
import { limits, type TimeSlicer } from '../../../../core/foundation/base/index.ts'
import {
  createInt32ViewForJsonScan,
  skipJsonName,
  skipJsonSpace,
  skipJsonValue,
} from '../../../../core/storage/record/index.ts'

const STEP_BYTES = 8 * 1024
const [OPEN_OBJECT, CLOSE_OBJECT, OPEN_ARRAY, CLOSE_ARRAY, COMMA, LINE_FEED, RETURN] = Buffer.from('{}[],\n\r')

/** Accepts the same values as `ClientRecordValidator.validateJson`. */
export async function isLongJson(bytes: Uint8Array, slices: TimeSlicer): Promise<boolean> {
  if (bytes.includes(LINE_FEED) || bytes.includes(RETURN) || !isUtf8(bytes)) return false
  const words = createInt32ViewForJsonScan(bytes)
  const closers: number[] = []
  let at = 0
  do {
    await slices.pause()
    const stepEnd = at + STEP_BYTES
    do at = skipToNextElement(bytes, at, closers, words)
    while (at >= 0 && at < stepEnd && closers.length > 0)
  } while (at >= 0 && closers.length > 0)
  return at === bytes.length
}

/**
 * Returns the start of the element that follows or is nested in the one at `start`, the end of the outermost value, or
 * a negative number after an error. `closers` has the closing bracket of each open object and array.
 */
function skipToNextElement(bytes: Uint8Array, start: number, closers: number[], words: Int32Array): number {
  const end = bytes.length
  let at = skipJsonSpace(bytes, start, end)
  if (closers.at(-1) === CLOSE_OBJECT) at = skipJsonName(bytes, at, end, words)
  if (at < 0) return at
  at = skipJsonSpace(bytes, at, end)
  if (bytes[at] === OPEN_OBJECT || bytes[at] === OPEN_ARRAY) {
    if (closers.push(bytes[at] === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY) > limits.JSON_DEPTH_MAX) return -1
    at = skipJsonSpace(bytes, at + 1, end)
    if (bytes[at] !== closers.at(-1)) return at
  } else at = skipJsonValue(bytes, at, end, words)
  if (at < 0) return at
  for (at = skipJsonSpace(bytes, at, end); closers.length > 0; at = skipJsonSpace(bytes, at + 1, end)) {
    if (bytes[at] === COMMA) return at + 1
    if (bytes[at] !== closers.pop()) return -1
  }
  return at
}
