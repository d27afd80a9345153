// Base64 between byte ranges. For a short header, the strings that the native functions need cost more than the coding.

export const SHORT_BASE64_BYTES_MAX = 256

const DIGITS = new TextEncoder().encode('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/')
const PADDING = 0x3d
const VALUES = Int8Array.from({ length: 256 }, (_, byte) => DIGITS.indexOf(byte))

export const base64BytesOf = (bytes: number): number => (((bytes + 2) / 3) | 0) * 4

/** Writes the padded encoding of `from[start, end)` at `at`, and returns the position after it. */
export function encodeBase64(into: Uint8Array, at: number, from: Uint8Array, start: number, end: number): number {
  for (; start < end; start += 3) {
    const left = end - start
    const bits = (from[start] << 16) | (left > 1 ? from[start + 1] << 8 : 0) | (left > 2 ? from[start + 2] : 0)
    into[at++] = DIGITS[bits >> 18]
    into[at++] = DIGITS[(bits >> 12) & 63]
    into[at++] = left > 1 ? DIGITS[(bits >> 6) & 63] : PADDING
    into[at++] = left > 2 ? DIGITS[bits & 63] : PADDING
  }
  return at
}

/** Decodes to the start of `into`. Returns the length, or -1 unless `encodeBase64` would write exactly this text. */
export function decodeBase64(into: Uint8Array, from: Uint8Array, start: number, end: number): number {
  if ((end - start) % 4 !== 0) return -1
  let at = 0
  for (; start < end; start += 4) {
    const padding = start + 4 < end || from[end - 1] !== PADDING ? 0 : from[end - 2] === PADDING ? 2 : 1
    const low = (padding < 2 ? VALUES[from[start + 2]] << 6 : 0) | (padding < 1 ? VALUES[from[start + 3]] : 0)
    const bits = (VALUES[from[start]] << 18) | (VALUES[from[start + 1]] << 12) | low
    if (bits < 0 || (bits & ((1 << (8 * padding)) - 1)) !== 0) return -1
    into[at] = bits >> 16
    into[at + 1] = bits >> 8
    into[at + 2] = bits
    at += 3 - padding
  }
  return at
}
