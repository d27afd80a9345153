/**
 * Returns a plain `Uint8Array` view of the same memory. A Buffer has a different hidden class, and loops that see both
 * types become polymorphic and slower.
 */
export function asPlainUint8Array(bytes: Uint8Array): Uint8Array {
  if (bytes.constructor === Uint8Array) return bytes
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}
