/**
 * Returns a plain `Uint8Array` view of the same memory. A Buffer has a different hidden class, and loops that see both
 * types become polymorphic and slower.
 */
export function asPlainUint8Array(bytes: Uint8Array): Uint8Array {
  if (bytes.constructor === Uint8Array) return bytes
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}

/**
 * Returns a plain view that ends with `bytes`, and starts up to three bytes earlier. Text is scanned four bytes at a time
 * only in a view that starts at a multiple of four, which a batch inside a message or a cache rarely does.
 */
export function extendToWordStart(bytes: Uint8Array): Uint8Array {
  const extraBytes = bytes.byteOffset & 3
  if (extraBytes === 0) return asPlainUint8Array(bytes)
  return new Uint8Array(bytes.buffer, bytes.byteOffset - extraBytes, bytes.length + extraBytes)
}
