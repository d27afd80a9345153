// A validation error in a request body. Parsers stop at the first error. The caller decides whether to keep the records
// parsed before it (streamed bodies) or discard them (buffered bodies).

import { limits } from '../../../core/foundation/base/index.ts'
import { skipJsonString } from '../../../core/storage/record/index.ts'

export interface BodyValidationError {
  /**
   * The kind of error.
   *
   * - `malformed`: the syntax does not match the content type.
   * - `invalid`: the body is well-formed but is not a valid record.
   * - `unsupported`: a field requires a newer version.
   * - `unsupported-media`: the body has the format of another content type.
   * - `too-large`: a size limit is exceeded.
   * - `later`: a delayed record was sent to an operation that does not accept them.
   */
  readonly code: 'malformed' | 'invalid' | 'unsupported' | 'unsupported-media' | 'too-large' | 'later'
  /** A JSON Pointer into the body or line. Empty if the error concerns all of it. */
  readonly pointer: string
  readonly message: string
  /** The zero-based index of the record, which equals the number of records parsed before it. */
  readonly record: number
  /** The one-based line number, or null if the body is not line-oriented. */
  readonly line: number | null
}

export type BodyErrorCode = BodyValidationError['code']

export function createBodyError(
  code: BodyErrorCode,
  pointer: string,
  message: string,
  record = 0,
): BodyValidationError {
  return { code, pointer, message, record, line: null }
}

/**
 * Creates a JSON syntax error. `position` is the error position from `skipJsonValue`, and the message reports it
 * relative to `start`.
 */
export function jsonSyntaxError(
  bytes: Uint8Array,
  start: number,
  end: number,
  position: number,
  record = 0,
): BodyValidationError {
  return createBodyError('malformed', '', `invalid JSON: ${describeJsonError(bytes, start, end, position)}`, record)
}

function describeJsonError(bytes: Uint8Array, start: number, end: number, position: number): string {
  if (position >= end) return 'unexpected end of input'
  const where = `at byte ${position - start}`
  const byte = bytes[position]
  if ((byte === 0x5b || byte === 0x7b) && isTooDeep(bytes, start, end, position)) return `nesting is too deep ${where}`
  if (byte === 0xef && position === start) return 'the text starts with a byte order mark, which is not allowed'
  if (byte < 0x20) return `unescaped control character ${where}`
  if (byte >= 0x7f) return `unexpected character ${where}`
  return `unexpected character ${String.fromCharCode(byte)} ${where}`
}

/** Whether the bracket at `position` exceeds the nesting limit. The text before it is valid JSON. */
function isTooDeep(bytes: Uint8Array, start: number, end: number, position: number): boolean {
  let depth = 0
  for (let at = start; at < position; at++) {
    const byte = bytes[at]
    if (byte === 0x22) {
      const after = skipJsonString(bytes, at, end)
      // The bracket is inside an invalid string.
      if (after < 0) return false
      at = after - 1
    } else if (byte === 0x5b || byte === 0x7b) depth++
    else if (byte === 0x5d || byte === 0x7d) depth--
  }
  return depth >= limits.JSON_DEPTH_MAX
}

/** Escapes a field name as one segment of a JSON Pointer (RFC 6901). */
export function jsonPointerSegment(name: string): string {
  return `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`
}
