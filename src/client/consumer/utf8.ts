// Decodes UTF-8 text from a byte range, and distinguishes it from binary data.

/** Up to this length, a loop decodes ASCII text faster than `TextDecoder`. */
const SHORT_TEXT_BYTES = 12
const decoder = new TextDecoder('utf-8', { ignoreBOM: true, fatal: true })
const { process } = globalThis as {
  process?: { getBuiltinModule?: (name: string) => { isUtf8?: (bytes: Uint8Array) => boolean } | undefined }
}
/** The native UTF-8 check of Node and Bun, which avoids an exception for each binary value. Undefined in browsers. */
const isUtf8 = process?.getBuiltinModule?.('node:buffer')?.isUtf8

/** Returns the text of `bytes[start, end)`, or null if the bytes are not valid UTF-8. */
export function decodeUtf8OrNull(bytes: Uint8Array, start: number, end: number): string | null {
  if (end - start <= SHORT_TEXT_BYTES) {
    let text = ''
    let at = start
    while (at < end && bytes[at] < 0x80) text += String.fromCharCode(bytes[at++])
    if (at === end) return text
  }
  const range = bytes.subarray(start, end)
  if (isUtf8?.(range) === false) return null
  try {
    return decoder.decode(range)
  } catch {
    return null
  }
}
