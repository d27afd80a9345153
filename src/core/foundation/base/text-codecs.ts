// Creates the UTF-8 codecs of the modules that the client imports. In a host that lacks them, such as Jest with jsdom,
// the import must still succeed, so the codec is then created at its first use.

type Encoder = Pick<TextEncoder, 'encode' | 'encodeInto'>

interface Decoder {
  decode(bytes: Uint8Array): string
}

export function createTextEncoder(): Encoder {
  if (typeof TextEncoder === 'function') return new TextEncoder()
  return {
    encode: (text: string) => new TextEncoder().encode(text),
    encodeInto: (text: string, into: Uint8Array) => new TextEncoder().encodeInto(text, into),
  }
}

export function createTextDecoder(options: { fatal?: boolean; ignoreBOM?: boolean } = {}): Decoder {
  if (typeof TextDecoder === 'function') return new TextDecoder('utf-8', options)
  return { decode: (bytes) => new TextDecoder('utf-8', options).decode(bytes) }
}
