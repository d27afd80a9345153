// Byte operations with native implementations: checksums, digests, compression and UTF-8 validation.

export interface Codec {
  /** Returns the unsigned CRC-32 (IEEE 802.3) of `bytes`. Pass an earlier checksum as `seed` to continue it. */
  crc32(bytes: Uint8Array, seed?: number): number
  /** Returns the seeded xxHash64 of `bytes`. The result is stored in batches, so the algorithm must never change. */
  xxHash64(bytes: Uint8Array, seed: bigint): bigint
  isUtf8(bytes: Uint8Array): boolean
  /** Returns the 32-byte SHA-256 digest of `bytes`. */
  sha256(bytes: Uint8Array): Uint8Array
  compress(codec: 'gzip' | 'zstd', bytes: Uint8Array): Uint8Array
  /** Decompresses `bytes`. Returns null if the input is invalid or the output would exceed `bytesMax`. */
  inflate(codec: 'gzip' | 'zstd', bytes: Uint8Array, bytesMax: number): Uint8Array | null
  /**
   * Variants of `compress` and `inflate` that run off the event loop, for inputs that take more than a few
   * milliseconds.
   */
  compressAsync(codec: 'gzip' | 'zstd', bytes: Uint8Array): Promise<Uint8Array>
  inflateAsync(codec: 'gzip' | 'zstd', bytes: Uint8Array, bytesMax: number): Promise<Uint8Array | null>
  /**
   * Copies `from[start, end)` to position `at` of `into` without allocating. `into` must be a different array with
   * enough space.
   */
  copy(into: Uint8Array, at: number, from: Uint8Array, start: number, end: number): void
}
