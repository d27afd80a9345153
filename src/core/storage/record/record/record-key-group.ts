// The keys of several records of one batch. Decoding only the keys is several times faster than `readRecord`.

import { readRecord, RecordFieldSpans } from './record.ts'

export const KEY_GROUP_RECORDS_MAX = 128

export class RecordKeyGroup {
  /** The number of keys. Records without a key are omitted. */
  count = 0
  /** The array that contains the keys. */
  bytes: Uint8Array = new Uint8Array(0)
  readonly starts = new Int32Array(KEY_GROUP_RECORDS_MAX)
  readonly ends = new Int32Array(KEY_GROUP_RECORDS_MAX)
  readonly attributes = new Uint8Array(KEY_GROUP_RECORDS_MAX)
  /** Each record's offset minus the base offset of the batch. */
  readonly offsetDeltas = new Int32Array(KEY_GROUP_RECORDS_MAX)
  readonly #record = new RecordFieldSpans()

  /**
   * Replaces the keys with those of the `recordCount` records at `at`. Returns the position after these records, or -1
   * if one is truncated. The fields after a key are not validated.
   */
  read(bytes: Uint8Array, at: number, end: number, recordCount: number): number {
    const { starts, ends, attributes, offsetDeltas } = this
    let count = 0
    for (let left = recordCount; left > 0 && at >= 0; left--) {
      const recordStart = at
      // Varints of up to two bytes are decoded here. A longer one sets a bit above the lowest 14.
      let bodyBytes = bytes[at++]
      if (bodyBytes > 0x7f) bodyBytes = (bodyBytes & 0x7f) | (bytes[at++] << 7)
      let recordEnd = at + bodyBytes
      attributes[count] = bytes[at++]
      while (bytes[at++] > 0x7f);
      let offsetDelta = bytes[at++]
      if (offsetDelta > 0x7f) offsetDelta = (offsetDelta & 0x7f) | (bytes[at++] << 7)
      let keyMark = bytes[at++]
      if (keyMark > 0x7f) keyMark = (keyMark & 0x7f) | (bytes[at++] << 7)
      if ((bodyBytes | offsetDelta | keyMark) >>> 14 === 0 && at + keyMark < recordEnd && recordEnd <= end) {
        starts[count] = at
        ends[count] = at + keyMark - 1
        offsetDeltas[count] = offsetDelta
        if (keyMark > 0) count++
      } else {
        const record = this.#record
        recordEnd = readRecord(bytes, recordStart, end, 0, 0, record)
        starts[count] = record.keyStart
        ends[count] = record.keyEnd
        attributes[count] = record.attributes
        offsetDeltas[count] = record.offset
        if (recordEnd >= 0 && record.keyStart >= 0) count++
      }
      at = recordEnd
    }
    this.bytes = bytes
    this.count = count
    return at
  }

  /** Keeps the keys whose index passes `isKept`, in order. */
  filter(isKept: (index: number) => boolean): void {
    const { starts, ends, attributes, offsetDeltas } = this
    let kept = 0
    for (let i = 0; i < this.count; i++) {
      if (!isKept(i)) continue
      starts[kept] = starts[i]
      ends[kept] = ends[i]
      attributes[kept] = attributes[i]
      offsetDeltas[kept++] = offsetDeltas[i]
    }
    this.count = kept
  }
}
