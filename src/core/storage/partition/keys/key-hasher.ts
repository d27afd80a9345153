// Computes the fingerprints that stand for record keys in a key table. The function is the Chaskey MAC (Mouha et al.,
// 2014), so a client that does not know the table's secret cannot choose keys that collide. It needs only 32-bit
// operations, and avoids the native call that SHA-256 would cost for every record. Fingerprints are stored in
// snapshots, so the function must not change.

import { readU32 } from '../../../foundation/base/index.ts'
import { KEY_GROUP_RECORDS_MAX, type RecordKeyGroup } from '../../record/index.ts'

export const KEY_SECRET_BYTES = 16
const BLOCK_BYTES = 16
const ROUNDS = 8
export const WORDS_PER_FINGERPRINT = 3

/** For each length of a last block, four words that mask its bytes and four that pad it with a byte 1. */
const PADDING = Int32Array.from({ length: (BLOCK_BYTES + 1) * 8 }, (_, i) => {
  const left = (i >> 3) - (i & 3) * 4
  if ((i & 4) === 0) return left >= 4 ? -1 : (1 << (Math.max(left, 0) * 8)) - 1
  return left >= 0 && left < 4 ? 1 << (left * 8) : 0
})

type KeySpans = Pick<RecordKeyGroup, 'bytes' | 'starts' | 'ends' | 'count'>

const fingerprints = new Int32Array(KEY_GROUP_RECORDS_MAX * WORDS_PER_FINGERPRINT)
const singleFingerprint = new Int32Array(WORDS_PER_FINGERPRINT)
const single: KeySpans = { bytes: new Uint8Array(0), starts: new Int32Array(1), ends: new Int32Array(1), count: 1 }
const lastBlock = new DataView(new ArrayBuffer(BLOCK_BYTES))
const shortBytes = new Uint8Array(256)
const shortView = new DataView(shortBytes.buffer)
let viewed: Uint8Array | null = null
let view: DataView = lastBlock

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
    single.bytes = key
    single.starts[0] = start
    single.ends[0] = end
    const words = this.hashGroup(single, singleFingerprint)
    this.a = words[0]
    this.b = words[1]
    this.c = words[2]
    return this
  }

  /** Returns the words of the keys' fingerprints. They are valid until the next call on any hasher. */
  hashGroup({ bytes, starts, ends, count }: KeySpans, into = fingerprints): Int32Array {
    const message = viewOf(bytes)
    const keys = this.#keys
    for (let i = 0, intoAt = 0; i < count; i++, intoAt += WORDS_PER_FINGERPRINT) {
      const start = starts[i]
      const end = ends[i]
      const subkey = end > start && ((end - start) & (BLOCK_BYTES - 1)) === 0 ? 4 : 8
      let v0 = keys[0]
      let v1 = keys[1]
      let v2 = keys[2]
      let v3 = keys[3]
      let at = start
      do {
        if (end - at > BLOCK_BYTES) {
          v0 ^= message.getInt32(at, true)
          v1 ^= message.getInt32(at + 4, true)
          v2 ^= message.getInt32(at + 8, true)
          v3 ^= message.getInt32(at + 12, true)
        } else {
          const pad = (end - at) << 3
          const isInside = at + BLOCK_BYTES <= bytes.length
          const block = isInside ? message : copyLastBlock(message, at, end)
          const from = isInside ? at : 0
          v0 ^= (block.getInt32(from, true) & PADDING[pad]) ^ PADDING[pad + 4] ^ keys[subkey]
          v1 ^= (block.getInt32(from + 4, true) & PADDING[pad + 1]) ^ PADDING[pad + 5] ^ keys[subkey + 1]
          v2 ^= (block.getInt32(from + 8, true) & PADDING[pad + 2]) ^ PADDING[pad + 6] ^ keys[subkey + 2]
          v3 ^= (block.getInt32(from + 12, true) & PADDING[pad + 3]) ^ PADDING[pad + 7] ^ keys[subkey + 3]
        }
        at += BLOCK_BYTES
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
      into[intoAt] = v0 ^ keys[subkey]
      into[intoAt + 1] = v1 ^ keys[subkey + 1]
      into[intoAt + 2] = (v2 ^ keys[subkey + 2]) | 1
    }
    return into
  }
}

/** Returns a view that reads whole words. Consecutive keys are usually in the same array, so the last view is kept. */
function viewOf(bytes: Uint8Array): DataView {
  // Reading `buffer` makes the runtime move a small array out of the heap, which costs more than a copy.
  if (bytes.length <= shortBytes.length) {
    shortBytes.set(bytes)
    return shortView
  }
  if (bytes !== viewed) view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  viewed = bytes
  return view
}

function copyLastBlock(message: DataView, start: number, end: number): DataView {
  for (let at = start; at < end; at++) lastBlock.setUint8(at - start, message.getUint8(at))
  return lastBlock
}
