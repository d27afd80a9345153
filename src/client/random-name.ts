import { missingPolyfillError } from './host.ts'

/**
 * Returns a random 128-bit identifier. It avoids `crypto.randomUUID`, which is unavailable on pages that are served
 * without TLS.
 */
export function generateRandomId(): string {
  if (typeof crypto === 'undefined') throw missingPolyfillError('crypto.getRandomValues')
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(36).padStart(7, '0')).join('')
}
