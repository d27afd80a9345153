// Limits the size of the texts in an entry.

const ELLIPSIS = '…'
const ELLIPSIS_BYTES = 3
const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/**
 * Truncates a text to `bytesMax` bytes of UTF-8, including a final ellipsis. The result is a copy, because a substring
 * would keep the whole request that contained the text in memory.
 */
export function truncateText(text: string, bytesMax: number): string {
  const bytes = encoder.encode(text.slice(0, bytesMax + 1))
  if (bytes.length <= bytesMax) return decoder.decode(bytes)
  let end = bytesMax - ELLIPSIS_BYTES
  while ((bytes[end] & 0xc0) === 0x80) end--
  return decoder.decode(bytes.subarray(0, end)) + ELLIPSIS
}
