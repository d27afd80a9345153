// A small set of record keys, which are compared as UTF-8 bytes without decoding the record's key.

import type { RecordFieldSpans } from './record/record.ts'

const encoder = new TextEncoder()

export class RecordKeySet {
  readonly keys: readonly Uint8Array[]

  constructor(keys: Iterable<string>) {
    this.keys = Array.from(keys, (key) => encoder.encode(key))
  }

  /** Whether the record has a key that is in the set. */
  hasKeyOf({ key, keyStart, keyEnd }: RecordFieldSpans): boolean {
    return keyStart >= 0 && this.has(key, keyStart, keyEnd)
  }

  has(key: Uint8Array, keyStart: number, keyEnd: number): boolean {
    for (const wanted of this.keys) {
      if (wanted.length !== keyEnd - keyStart) continue
      // Keys usually share a prefix, so compare from the end.
      let i = wanted.length - 1
      while (i >= 0 && wanted[i] === key[keyStart + i]) i--
      if (i < 0) return true
    }
    return false
  }
}
