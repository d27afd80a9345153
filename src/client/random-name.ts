/** Returns a random 128-bit identifier. `crypto.randomUUID` is not used because pages served without TLS lack it. */
export function randomName(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(36).padStart(7, '0')).join('')
}
