import { Buffer, isUtf8 } from 'node:buffer'

/**
 * Decodes an HTTP header value. Bun exposes the bytes as Latin-1, which `fetch` and Python send, but curl sends UTF-8.
 * A value that is valid UTF-8 is decoded as UTF-8, and any other value stays Latin-1.
 */
export function decodeHeaderValue(value: string): string {
  if (!/[\x80-\xff]/.test(value)) return value
  const bytes = Buffer.from(value, 'latin1')
  return isUtf8(bytes) ? bytes.toString('utf8') : value
}
