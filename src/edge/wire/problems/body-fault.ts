// Why a request body was not taken, as a value. Readers stop at the first fault. Records that they handed on before it are for the caller
// to keep, as with a streamed body, or to drop, as with one that was taken whole.

import { limits } from '../../../core/base/index.ts'
import { skipJsonString } from '../../../core/record/index.ts'

export interface BodyFault {
  /**
   * malformed: not the syntax the type promises · invalid: well-formed, but not a record · unsupported: a field of a later
   * version · unsupported-media: a body of another type's form · too-large: beyond a limit of the system · later: a record that is
   * delivered later, where only others are taken
   */
  readonly code: 'malformed' | 'invalid' | 'unsupported' | 'unsupported-media' | 'too-large' | 'later'
  /** JSON Pointer into the body, or into the line; empty: the whole of it. */
  readonly pointer: string
  readonly message: string
  /** The number of the record in the body, from 0, which is also how many were handed on before it. */
  readonly record: number
  /** The number of the line, from 1; null where the body has no lines. */
  readonly line: number | null
}

export type FaultCode = BodyFault['code']

export function bodyFault(code: FaultCode, pointer: string, message: string, record = 0): BodyFault {
  return { code, pointer, message, record, line: null }
}

/** `position` is where the text stops being JSON, as `skipJsonValue` tells it; `start` is from where bytes are counted for the message. */
export function jsonFault(bytes: Uint8Array, start: number, end: number, position: number, record = 0): BodyFault {
  return bodyFault('malformed', '', `invalid JSON: ${jsonFaultText(bytes, start, end, position)}`, record)
}

function jsonFaultText(bytes: Uint8Array, start: number, end: number, position: number): string {
  if (position >= end) return 'unexpected end of input'
  const where = `at byte ${position - start}`
  const byte = bytes[position]
  if ((byte === 0x5b || byte === 0x7b) && isTooDeep(bytes, start, end, position)) return `nesting is too deep ${where}`
  if (byte === 0xef && position === start) return 'the text starts with a byte order mark, which is not allowed'
  if (byte < 0x20) return `unescaped control character ${where}`
  if (byte >= 0x7f) return `unexpected character ${where}`
  return `unexpected character ${String.fromCharCode(byte)} ${where}`
}

/** Whether the bracket at `position` opens one level more than is allowed. Everything before it is JSON. */
function isTooDeep(bytes: Uint8Array, start: number, end: number, position: number): boolean {
  let depth = 0
  for (let at = start; at < position; at++) {
    const byte = bytes[at]
    if (byte === 0x22) {
      const behind = skipJsonString(bytes, at, end)
      // The bracket lies inside a string that is wrong there.
      if (behind < 0) return false
      at = behind - 1
    } else if (byte === 0x5b || byte === 0x7b) depth++
    else if (byte === 0x5d || byte === 0x7d) depth--
  }
  return depth >= limits.JSON_DEPTH_MAX
}

/** A member's name as one step of a JSON Pointer (RFC 6901). */
export function pointerStep(name: string): string {
  return `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`
}
