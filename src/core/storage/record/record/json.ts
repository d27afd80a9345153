// A JSON scanner that validates a value and finds its end without building it. It accepts exactly the grammar of
// JSON.parse over UTF-8 (including lone surrogate escapes, excluding a byte order mark), up to a depth of
// `JSON_DEPTH_MAX`. The caller must validate UTF-8 separately, once for the entire input.
//
// Each `skip…` function returns the position after the skipped text. On an error it returns -1 - p, where p is the
// position of the first invalid byte, or `end` if the input is incomplete.

import { limits } from '../../../foundation/base/index.ts'

/** The highest byte value that can be whitespace. */
const SPACE_MAX = 0x20
const QUOTE = 0x22
const COMMA = 0x2c
const MINUS = 0x2d
const DOT = 0x2e
const ZERO = 0x30
const NINE = 0x39
const COLON = 0x3a
const OPEN_ARRAY = 0x5b
const BACKSLASH = 0x5c
const CLOSE_ARRAY = 0x5d
const SMALL_E = 0x65
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/**
 * 1 for bytes that end a run of plain text in a string (quote, backslash, control characters), and 0 for all others.
 */
const STOPS_STRING = new Uint8Array(256)
/** Classifies the byte after a backslash: 0 is invalid, 1 is a simple escape, and 2 starts four hex digits. */
const ESCAPE = new Uint8Array(256)
const HEX = new Uint8Array(256)
const SPACE = new Uint8Array(256)
STOPS_STRING.fill(1, 0, 0x20)
STOPS_STRING[QUOTE] = 1
STOPS_STRING[BACKSLASH] = 1
for (const char of '"\\/bfnrt') ESCAPE[char.charCodeAt(0)] = 1
ESCAPE[0x75] = 2
for (const char of '0123456789abcdefABCDEF') HEX[char.charCodeAt(0)] = 1
for (const char of ' \t\n\r') SPACE[char.charCodeAt(0)] = 1

const JSON_DEPTH_MAX = limits.JSON_DEPTH_MAX
const NO_WORDS = new Int32Array(0)
/**
 * Minimum input size for scanning 32 bits at a time. Shorter inputs are scanned byte by byte, which is faster than
 * creating a 32-bit view.
 */
const WORDS_BYTES_MIN = 512

/** Number of nesting levels tracked in one integer. Deeper levels spill into an array. */
const LEVELS_PER_WORD = 30

/**
 * Returns a 32-bit view of `bytes`, which halves the time to scan strings. Create it once when scanning many values of
 * one buffer.
 */
export function createInt32ViewForJsonScan(bytes: Uint8Array): Int32Array {
  if (bytes.length < WORDS_BYTES_MIN || (bytes.byteOffset & 3) !== 0) return NO_WORDS
  return new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >> 2)
}

/**
 * Skips one JSON value. `words` is the optional result of `createInt32ViewForJsonScan(bytes)`. Pass a lower `depthMax`
 * if the value is nested in another one.
 */
export function skipJsonValue(
  bytes: Uint8Array,
  start: number,
  end: number,
  words: Int32Array = NO_WORDS,
  depthMax: number = JSON_DEPTH_MAX,
): number {
  let at = start
  let depth = 0
  /**
   * A stack with one bit per nesting level: 1 for an object and 0 for an array. The innermost level is the lowest bit.
   */
  let kinds = 0
  let spilled: number[] | null = null
  const wordsEnd = end >> 2 < words.length ? end >> 2 : words.length
  for (;;) {
    if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
    if ((kinds & 1) === 1) {
      // Inlined fast path of `skipJsonName` for names without escapes.
      let stop = at < end && bytes[at] === QUOTE ? at + 1 : end
      while (stop < end && STOPS_STRING[bytes[stop]] === 0) stop++
      if (stop + 1 < end && bytes[stop] === QUOTE && bytes[stop + 1] === COLON) {
        at = stop + 2
      } else {
        at = skipJsonName(bytes, at, end, words)
        if (at < 0) return at
      }
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
    }
    if (at >= end) return -1 - end
    const byte = bytes[at]
    if (byte === QUOTE) {
      // Inlined fast path of `skipJsonString` for strings without escapes.
      let i = (at + 1) >> 2
      let stops = 0
      if (i < wordsEnd) {
        stops = stopBits(words[i] | ((1 << (((at + 1) & 3) << 3)) - 1))
        while (stops === 0 && ++i < wordsEnd) stops = stopBits(words[i])
      }
      const stop = (i << 2) + ((31 - Math.clz32(stops & -stops)) >> 3)
      if (stops !== 0 && bytes[stop] === QUOTE) at = stop + 1
      else {
        at = skipJsonString(bytes, at, end, words)
        if (at < 0) return at
      }
    } else if (byte <= NINE) {
      let digitsEnd = at + 1
      while (digitsEnd < end && (bytes[digitsEnd] - ZERO) >>> 0 <= 9) digitsEnd++
      const next = digitsEnd < end ? bytes[digitsEnd] : 0
      if (byte <= ZERO || next === DOT || (next | 0x20) === SMALL_E) {
        at = skipJsonNumber(bytes, at, end)
        if (at < 0) return at
      } else {
        at = digitsEnd
      }
    } else if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      if (depth >= depthMax) return -1 - at
      at++
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      if (at >= end) return -1 - end
      // The code of a closing bracket is that of its opening bracket plus two.
      if (bytes[at] === byte + 2) {
        at++
      } else {
        if (depth > 0 && depth % LEVELS_PER_WORD === 0) {
          spilled ??= []
          spilled.push(kinds)
          kinds = 0
        }
        depth++
        kinds = (kinds << 1) | ((byte >> 5) & 1)
        continue
      }
    } else {
      at = skipLiteral(bytes, at, end)
      if (at < 0) return at
    }
    // After a value, consume the closing brackets of objects and arrays until another value is expected.
    for (;;) {
      if (depth === 0) return at
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      if (at >= end) return -1 - end
      const next = bytes[at]
      if (next === COMMA) {
        at++
        break
      }
      if (next !== ((kinds & 1) === 1 ? CLOSE_OBJECT : CLOSE_ARRAY)) return -1 - at
      at++
      depth--
      kinds >>= 1
      if (depth > 0 && depth % LEVELS_PER_WORD === 0) kinds = spilled!.pop()!
    }
  }
}

/** Returns the position of the first non-whitespace byte at or after `at`, or `end`. */
export function skipJsonSpace(bytes: Uint8Array, at: number, end: number): number {
  while (at < end && SPACE[bytes[at]] === 1) at++
  return at
}

/** Skips a property name and its colon. `at` is the expected position of the opening quote. */
export function skipJsonName(bytes: Uint8Array, at: number, end: number, words: Int32Array = NO_WORDS): number {
  if (at >= end) return -1 - end
  if (bytes[at] !== QUOTE) return -1 - at
  const quote = at
  at++
  // Names are short and repetitive, so branch prediction makes a byte-by-byte scan faster here.
  while (at < end && STOPS_STRING[bytes[at]] === 0) at++
  if (at < end && bytes[at] === QUOTE) at++
  else {
    at = skipJsonString(bytes, quote, end, words)
    if (at < 0) return at
  }
  if (at < end && bytes[at] === COLON) return at + 1
  at = skipJsonSpace(bytes, at, end)
  if (at >= end) return -1 - end
  return bytes[at] === COLON ? at + 1 : -1 - at
}

/** Skips the string whose opening quote is at `at`. */
export function skipJsonString(bytes: Uint8Array, at: number, end: number, words: Int32Array = NO_WORDS): number {
  at = skipUnescapedJsonText(bytes, at + 1, end, words)
  if (at < end && bytes[at] === QUOTE) return at + 1
  return skipStringRest(bytes, at, end, words)
}

/** Skips the rest of a string. `at` must be `end`, or the position of a quote, backslash or control character. */
function skipStringRest(bytes: Uint8Array, at: number, end: number, words: Int32Array): number {
  for (;;) {
    if (at >= end) return -1 - end
    const byte = bytes[at]
    if (byte === QUOTE) return at + 1
    if (byte !== BACKSLASH) return -1 - at
    at = skipEscape(bytes, at + 1, end)
    if (at < 0) return at
    at = skipUnescapedJsonText(bytes, at, end, words)
  }
}

/** Returns true if a byte can appear unescaped in a JSON string. */
export function isUnescapedJsonByte(byte: number): boolean {
  return STOPS_STRING[byte] === 0
}

/** Returns the position of the first quote, backslash or control character at or after `at`, or `end`. */
export function skipUnescapedJsonText(
  bytes: Uint8Array,
  at: number,
  end: number,
  words: Int32Array = NO_WORDS,
): number {
  const wordsEnd = end >> 2 < words.length ? end >> 2 : words.length
  let i = at >> 2
  if (i < wordsEnd) {
    // Mask the bytes of the first word that precede `at`, so that they count as plain text.
    let stops = stopBits(words[i] | ((1 << ((at & 3) << 3)) - 1))
    while (stops === 0 && ++i < wordsEnd) stops = stopBits(words[i])
    // Use the lowest set bit. The subtraction in `stopBits` can falsely flag bytes after the first real match, but
    // never bytes before it.
    if (stops !== 0) return (i << 2) + ((31 - Math.clz32(stops & -stops)) >> 3)
    at = i << 2
  }
  while (at < end && STOPS_STRING[bytes[at]] === 0) at++
  return at
}

/**
 * Finds the first control character, quote or backslash in `word`, and sets the high bit of that byte in the result. A
 * quote is detected as 0x20 with bit 1 flipped.
 */
function stopBits(word: number): number {
  return (((word ^ 0x02020202) - 0x21212121) | ((word ^ 0x5c5c5c5c) - 0x01010101)) & ~word & 0x80808080
}

/** Skips an escape sequence. `at` is the position after the backslash. */
export function skipEscape(bytes: Uint8Array, at: number, end: number): number {
  if (at >= end) return -1 - end
  const escape = ESCAPE[bytes[at]]
  if (escape === 0) return -1 - at
  at++
  if (escape === 1) return at
  for (let i = 0; i < 4; i++, at++) {
    if (at >= end) return -1 - end
    if (HEX[bytes[at]] === 0) return -1 - at
  }
  return at
}

function skipJsonNumber(bytes: Uint8Array, at: number, end: number): number {
  if (bytes[at] === MINUS) at++
  if (at < end && bytes[at] === ZERO) {
    at++
  } else {
    at = skipDigits(bytes, at, end)
    if (at < 0) return at
  }
  if (at < end && bytes[at] === DOT) {
    at = skipDigits(bytes, at + 1, end)
    if (at < 0) return at
  }
  if (at < end && (bytes[at] | 0x20) === SMALL_E) {
    at++
    if (at < end && (bytes[at] === 0x2b || bytes[at] === MINUS)) at++
    at = skipDigits(bytes, at, end)
  }
  return at
}

/** Skips one or more digits. */
function skipDigits(bytes: Uint8Array, at: number, end: number): number {
  const from = at
  while (at < end && bytes[at] >= ZERO && bytes[at] <= NINE) at++
  return at > from ? at : -1 - at
}

function skipLiteral(bytes: Uint8Array, at: number, end: number): number {
  if (at + 5 <= end) {
    const byte = bytes[at]
    const rest = (bytes[at + 1] << 16) | (bytes[at + 2] << 8) | bytes[at + 3]
    if (byte === 0x74 && rest === 0x727565) return at + 4
    if (byte === 0x6e && rest === 0x756c6c) return at + 4
    if (byte === 0x66 && rest === 0x616c73 && bytes[at + 4] === 0x65) return at + 5
  }
  switch (bytes[at]) {
    case 0x74:
      return skipWord(bytes, at, end, 'true')
    case 0x66:
      return skipWord(bytes, at, end, 'false')
    case 0x6e:
      return skipWord(bytes, at, end, 'null')
    default:
      return -1 - at
  }
}

function skipWord(bytes: Uint8Array, at: number, end: number, word: string): number {
  for (let i = 0; i < word.length; i++, at++) {
    if (at >= end) return -1 - end
    if (bytes[at] !== word.charCodeAt(i)) return -1 - at
  }
  return at
}

/** Returns true if the bytes are exactly one JSON value with optional surrounding whitespace. */
export function isJson(bytes: Uint8Array, start: number, end: number, words: Int32Array = NO_WORDS): boolean {
  const at = skipJsonValue(bytes, start, end, words)
  return at >= 0 && skipJsonSpace(bytes, at, end) === end
}
