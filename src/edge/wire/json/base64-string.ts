// Decodes a JSON string that contains standard base64, with or without padding.

import type { ByteWriter } from './byte-writer.ts'
import { decodeUtf8Span, parseJsonStringSpan } from './json-text.ts'

/** A long string is decoded in blocks, which is faster than copying it into one JavaScript string. */
const BLOCK_CHARS = 64 * 1024

/**
 * Appends the bytes of a syntax-checked string, given with its quotes, or returns false if it is not base64. That includes
 * whitespace, which the native decoder would ignore. `isPlain` says that the string has no escapes.
 */
export function decodeBase64String(
  out: ByteWriter,
  bytes: Uint8Array,
  start: number,
  end: number,
  isPlain: boolean,
): boolean {
  out.reserve(end - start)
  if (!isPlain) {
    const text = parseJsonStringSpan(bytes, start, end)
    return !/\s/.test(text) && appendDecoded(out, text)
  }
  for (let at = start + 1; at < end - 1; at += BLOCK_CHARS) {
    const blockEnd = Math.min(at + BLOCK_CHARS, end - 1)
    const text = decodeUtf8Span(bytes, at, blockEnd)
    const isPaddedEarly = blockEnd < end - 1 && text.endsWith('=')
    if (isPaddedEarly || text.includes(' ') || !appendDecoded(out, text)) return false
  }
  return true
}

function appendDecoded(out: ByteWriter, text: string): boolean {
  try {
    out.length += out.bytes.subarray(out.length).setFromBase64(text, { lastChunkHandling: 'loose' }).written
    return true
  } catch {
    return false
  }
}
