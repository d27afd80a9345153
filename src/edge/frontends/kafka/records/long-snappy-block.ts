// Decodes a snappy block in steps. The library is faster, but it cannot yield, and a whole batch can be one block.

import type { TimeSlicer } from '../../../../core/foundation/base/index.ts'
import { copyBytes } from './batch-format.ts'
import { copyMatch } from './lz4.ts'

const STEP_BYTES = 64 * 1024
const ElementType = { literal: 0, shortMatch: 1 } as const
/** A literal's tag holds a length up to this. A larger value gives the number of length bytes that follow. */
const TAG_LENGTH_MAX = 60

/** Decodes the elements that follow the length of a block. Resolves to false unless they fill `output` exactly. */
export async function decodeSnappyElements(
  input: Uint8Array,
  output: Uint8Array,
  slices: TimeSlicer,
): Promise<boolean> {
  const cursor = { at: 0, to: 0 }
  while (cursor.at < input.length) {
    if (!decodeSome(input, output, cursor)) return false
    await slices.pause()
  }
  return cursor.to === output.length
}

function decodeSome(input: Uint8Array, output: Uint8Array, cursor: { at: number; to: number }): boolean {
  let { at, to } = cursor
  for (const stepEnd = to + STEP_BYTES; at < input.length && to < stepEnd;) {
    const tag = input[at++]
    const type = tag & 3
    let length = (tag >> 2) + 1
    const operandBytes = type === ElementType.literal ? Math.max(0, length - TAG_LENGTH_MAX) : 1 << (type - 1)
    if (at + operandBytes > input.length) return false
    let operand = 0
    for (let i = operandBytes - 1; i >= 0; i--) operand = operand * 256 + input[at + i]
    at += operandBytes
    if (type === ElementType.literal) {
      if (operandBytes > 0) length = operand + 1
      if (at + length > input.length || to + length > output.length) return false
      to = copyBytes(output, to, input, at, (at += length))
      continue
    }
    if (type === ElementType.shortMatch) {
      length = ((tag >> 2) & 7) + 4
      operand += (tag >> 5) << 8
    }
    if (operand === 0 || operand > to || to + length > output.length) return false
    to = copyMatch(output, to - operand, to, to + length)
  }
  cursor.at = at
  cursor.to = to
  return true
}
