/**
 * Returns a random 128-bit identifier. It avoids `crypto.randomUUID`, which is unavailable on pages that are served
 * without TLS.
 */
export function generateRandomId(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(36).padStart(7, '0')).join('')
}
