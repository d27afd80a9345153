// Decodes an LZ4 frame into a buffer of limited size. A frame need not declare its size, so a decoder that allocates its
// own output could be made to use any amount of memory. The frame's checksums are skipped, because the batch has one.

import { readU32, type TimeSlicer } from '../../../../core/foundation/base/index.ts'
import { copyBytes } from './batch-format.ts'

const MAGIC = 0x184d2204
const Flag = { version: 0xc0, blockChecksums: 0x10, contentSize: 0x08, dictionary: 0x01 } as const
const VERSION_1 = 0x40
const UNCOMPRESSED_BLOCK = 0x8000_0000
const MATCH_BYTES_MIN = 4
const NATIVE_MATCH_BYTES_MIN = 32
const STEP_BYTES = 256 * 1024

export type DecompressionFault = 'corrupt' | 'too-large'

/** Returns the part of `output` that has been filled. */
export async function decodeLz4Frame(
  input: Uint8Array,
  output: Uint8Array,
  slices: TimeSlicer,
): Promise<Uint8Array | DecompressionFault> {
  const flags = input[4]
  if (input.length < 7 || readU32(input, 0) !== MAGIC || (flags & (Flag.version | Flag.dictionary)) !== VERSION_1)
    return 'corrupt'
  const cursor = { at: flags & Flag.contentSize ? 15 : 7, to: 0 }
  while (cursor.at + 4 <= input.length) {
    const header = readU32(input, cursor.at)
    if (header === 0) return output.subarray(0, cursor.to)
    cursor.at += 4
    const end = cursor.at + (header % UNCOMPRESSED_BLOCK)
    if (end > input.length) return 'corrupt'
    if (header >= UNCOMPRESSED_BLOCK) {
      if (cursor.to + end - cursor.at > output.length) return 'too-large'
      cursor.to = copyBytes(output, cursor.to, input, cursor.at, end)
      cursor.at = end
    }
    do {
      const fault = decodeSequences(input, end, output, cursor)
      if (fault !== null) return fault
      await slices.pause()
    } while (cursor.at < end)
    if (flags & Flag.blockChecksums) cursor.at += 4
  }
  return 'corrupt'
}

/** Decodes the next sequences of a block, each of which has literals and then a match in the earlier output. */
function decodeSequences(
  input: Uint8Array,
  end: number,
  output: Uint8Array,
  cursor: { at: number; to: number },
): DecompressionFault | null {
  let { at, to } = cursor
  for (const stepEnd = to + STEP_BYTES; at < end && to < stepEnd;) {
    const token = input[at++]
    let length = token >> 4
    for (let hasMore = length === 15; hasMore && at < end; hasMore = input[at++] === 255) length += input[at]
    if (at + length > end) return 'corrupt'
    if (to + length > output.length) return 'too-large'
    to = copyBytes(output, to, input, at, at + length)
    at += length
    if (at === end) break

    const from = to - (input[at] | (input[at + 1] << 8))
    at += 2
    length = token & 15
    for (let hasMore = length === 15; hasMore && at < end; hasMore = input[at++] === 255) length += input[at]
    // A block ends with literals.
    if (at >= end || from < 0 || from === to) return 'corrupt'
    const matchEnd = to + length + MATCH_BYTES_MIN
    if (matchEnd > output.length) return 'too-large'
    to = copyMatch(output, from, to, matchEnd)
  }
  cursor.at = at
  cursor.to = to
  return null
}

/** Fills the output from `to` until `end` with the bytes from `from` on, and returns `end`. */
export function copyMatch(output: Uint8Array, from: number, to: number, end: number): number {
  if (end - to < NATIVE_MATCH_BYTES_MIN) while (to < end) output[to++] = output[from++]
  // A match may overlap its own output. Each copy then doubles the bytes that the next one can take.
  while (to < end) {
    const count = Math.min(to - from, end - to)
    output.copyWithin(to, from, from + count)
    to += count
  }
  return end
}
