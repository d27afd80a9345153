// Computes the fingerprints that stand for record keys in a key table. The function is the Chaskey MAC (Mouha et al.,
// 2014), so a client that does not know the table's secret cannot choose keys that collide. It needs only 32-bit
// operations, and avoids the native call that SHA-256 would cost for every record. Fingerprints are stored in
// snapshots, so the function must not change.

import { readU32 } from '../../base/index.ts'

export const KEY_SECRET_BYTES = 16
const BLOCK_BYTES = 16
const ROUNDS = 8

/** The first 96 bits of a key's tag, as signed words. The lowest bit of `c` is always set. */
export interface KeyFingerprint {
  readonly a: number
  readonly b: number
  readonly c: number
}

export class KeyHasher implements KeyFingerprint {
  a = 0
  b = 0
  c = 0
  /** The secret, followed by the subkeys for a complete and for a padded last block. */
  readonly #keys = new Int32Array(12)

  constructor(readonly secret: Uint8Array) {
    const keys = this.#keys
    for (let i = 0; i < 4; i++) keys[i] = readU32(secret, i * 4)
    for (let i = 0; i < 8; i++) {
      const carry = i % 4 === 0 ? (keys[i + 3] >> 31) & 0x87 : keys[i - 1] >>> 31
      keys[i + 4] = (keys[i] << 1) ^ carry
    }
  }

  /** Returns the fingerprint of `key[start, end)`. The result is valid until the next call. */
  hash(key: Uint8Array, start: number, end: number): KeyFingerprint {
    const keys = this.#keys
    const subkey = end > start && (end - start) % BLOCK_BYTES === 0 ? 4 : 8
    let v0 = keys[0]
    let v1 = keys[1]
    let v2 = keys[2]
    let v3 = keys[3]
    let at = start
    do {
      v0 ^= paddedWord(key, at, end)
      v1 ^= paddedWord(key, at + 4, end)
      v2 ^= paddedWord(key, at + 8, end)
      v3 ^= paddedWord(key, at + 12, end)
      at += BLOCK_BYTES
      if (at >= end) {
        v0 ^= keys[subkey]
        v1 ^= keys[subkey + 1]
        v2 ^= keys[subkey + 2]
        v3 ^= keys[subkey + 3]
      }
      for (let round = 0; round < ROUNDS; round++) {
        v0 = (v0 + v1) | 0
        v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
        v0 = (v0 << 16) | (v0 >>> 16)
        v2 = (v2 + v3) | 0
        v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
        v0 = (v0 + v3) | 0
        v3 = ((v3 << 13) | (v3 >>> 19)) ^ v0
        v2 = (v2 + v1) | 0
        v1 = ((v1 << 7) | (v1 >>> 25)) ^ v2
        v2 = (v2 << 16) | (v2 >>> 16)
      }
    } while (at < end)
    this.a = v0 ^ keys[subkey]
    this.b = v1 ^ keys[subkey + 1]
    this.c = (v2 ^ keys[subkey + 2]) | 1
    return this
  }
}

/** Reads a little-endian word of the message, which is padded with a byte 1 at `end` and with zeros after it. */
function paddedWord(bytes: Uint8Array, at: number, end: number): number {
  const left = end - at
  if (left >= 4) return bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24)
  if (left < 0) return 0
  let word = 1
  for (let i = end - 1; i >= at; i--) word = (word << 8) | bytes[i]
  return word
}
