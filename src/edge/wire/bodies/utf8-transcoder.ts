// Converts text to UTF-8 without a byte order mark. A byte order mark takes precedence over a declared charset, as in
// the Encoding Standard. Text with neither is passed through unchanged.

const BYTE_ORDER_MARKS: readonly (readonly [encoding: string, mark: readonly number[]])[] = [
  ['utf-8', [0xef, 0xbb, 0xbf]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16be', [0xfe, 0xff]],
]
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

/** Returns true if `byte` can be the first byte of a byte order mark. */
export function mayStartByteOrderMark(byte: number): boolean {
  return byte === 0xef || byte >= 0xfe
}

/**
 * Converts a complete text to UTF-8. Returns `bytes` itself if it has no byte order mark, or if it is not valid in the
 * encoding that the mark indicates.
 */
export function transcodeToUtf8ByBom(bytes: Uint8Array): Uint8Array {
  if (!mayStartByteOrderMark(bytes[0])) return bytes
  return new Utf8Transcoder(null).convert(bytes, true) ?? bytes
}

/** Converts a text that arrives in chunks. */
export class Utf8Transcoder {
  /** The encoding of the input. It is final after the first three bytes. */
  encoding: string
  /**
   * The first bytes of the input, buffered while they could be the start of a byte order mark. Null once the encoding
   * is final.
   */
  #head: Uint8Array | null = NO_BYTES
  #decoder: InstanceType<typeof TextDecoder> | null = null

  /** `declared` is a result of `findEncoding`, or null for UTF-8. */
  constructor(declared: string | null) {
    this.encoding = declared ?? 'utf-8'
  }

  /** Returns the converted bytes, or null if the input is invalid. UTF-8 input is not validated. */
  convert(chunk: Uint8Array, isLast: boolean): Uint8Array | null {
    const bytes = this.#head === null ? chunk : this.#readHead(this.#head, chunk, isLast)
    if (this.#decoder === null) return bytes
    try {
      return encoder.encode(this.#decoder.decode(bytes, { stream: !isLast }))
    } catch {
      return null
    }
  }

  /** Determines the encoding and returns the bytes after the byte order mark. */
  #readHead(head: Uint8Array, chunk: Uint8Array, isLast: boolean): Uint8Array {
    const bytes = head.length === 0 ? chunk : Uint8Array.from(Buffer.concat([head, chunk]))
    let markBytes = 0
    for (const [encoding, mark] of BYTE_ORDER_MARKS) {
      if (!mark.every((byte, i) => i >= bytes.length || bytes[i] === byte)) continue
      if (bytes.length >= mark.length) {
        this.encoding = encoding
        markBytes = mark.length
      } else if (!isLast) {
        this.#head = Uint8Array.from(bytes)
        return NO_BYTES
      }
    }
    this.#head = null
    if (this.encoding !== 'utf-8')
      this.#decoder = new TextDecoder(this.encoding as Bun.Encoding, { fatal: true, ignoreBOM: true })
    return bytes.subarray(markBytes)
  }
}
