// Converts text to UTF-8 without a byte order mark. A byte order mark takes precedence over a declared charset, as in
// the Encoding Standard. That standard's `decode` function neither streams nor rejects invalid input, so this module
// passes its choice of encoding to a strict `TextDecoder`.

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'

const UTF8_MARK_BYTES = 3
const UTF16_MARK_BYTES = 2
const NO_BYTES = new Uint8Array(0)
const encoder = new TextEncoder()

/** Returns the Encoding Standard's name for a charset label, or null if the label is unknown. */
export function findEncoding(label: string): string | null {
  try {
    return new TextDecoder(label as Bun.Encoding).encoding
  } catch {
    return null
  }
}

/**
 * Converts a complete text to UTF-8. Returns `bytes` itself if it has no byte order mark, or if it is not valid in the
 * encoding that the mark indicates.
 */
export function transcodeToUtf8ByBom(bytes: Uint8Array): Uint8Array {
  return getBOMEncoding(bytes) === null ? bytes : (new Utf8Transcoder(null).convert(bytes, true) ?? bytes)
}

/** Converts one text that arrives in chunks, with either `convert` or `decode`. */
export class Utf8Transcoder {
  /** The encoding of the input. It is final after the first three bytes. */
  encoding: string
  /** The first bytes of the input while they are too few to tell its encoding, and then null. */
  #head: Uint8Array | null = NO_BYTES
  #decoder: InstanceType<typeof TextDecoder> | undefined

  /** `declared` is a result of `findEncoding`, or null for UTF-8. */
  constructor(declared: string | null) {
    this.encoding = declared ?? 'utf-8'
  }

  /** Returns the chunk in UTF-8, or null if it is invalid. UTF-8 input is neither copied nor validated. */
  convert(chunk: Uint8Array, isLast: boolean): Uint8Array | null {
    const bytes = this.#skipMark(chunk, isLast)
    if (this.encoding === 'utf-8') return bytes
    const text = this.#decode(bytes, isLast)
    return text === null ? null : encoder.encode(text)
  }

  /** Returns the text of the chunk, or null if it is invalid. */
  decode(chunk: Uint8Array, isLast: boolean): string | null {
    return this.#decode(this.#skipMark(chunk, isLast), isLast)
  }

  #decode(bytes: Uint8Array, isLast: boolean): string | null {
    if (this.#head !== null) return ''
    this.#decoder ??= new TextDecoder(this.encoding as Bun.Encoding, { fatal: true, ignoreBOM: true })
    try {
      return this.#decoder.decode(bytes, { stream: !isLast })
    } catch {
      return null
    }
  }

  #skipMark(chunk: Uint8Array, isLast: boolean): Uint8Array {
    if (this.#head === null) return chunk
    const bytes = this.#head.length === 0 ? chunk : Uint8Array.from(Buffer.concat([this.#head, chunk]))
    // No mark contains ASCII, so a short first line does not wait for the next chunk.
    const isUndecided = !isLast && bytes.length < UTF8_MARK_BYTES && bytes.every((byte) => byte >= 0x80)
    this.#head = isUndecided ? Uint8Array.from(bytes) : null
    if (isUndecided) return NO_BYTES
    const marked = getBOMEncoding(bytes)
    if (marked === null) return bytes
    this.encoding = marked
    return bytes.subarray(marked === 'utf-8' ? UTF8_MARK_BYTES : UTF16_MARK_BYTES)
  }
}
