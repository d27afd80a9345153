// The binary `records` message of the WebSocket subprotocol `naru.v1.batches`. Little-endian.
//
//   u32 length · the JSON `records` message · sections
//   section: u32 partition · u32 recordsBefore · u32 length · complete, uncompressed stored batches
//
// All records of a section are delivered, after the first `recordsBefore` records of the JSON message.

import { readU32, writeU32 } from '../../foundation/base/index.ts'

export const BATCHES_SUBPROTOCOL = 'naru.v1.batches'
export const FRAME_SECTION_HEADER_BYTES = 12
export const FRAME_LENGTH_BYTES = 4

/**
 * A section of the message: consecutive stored batches from one partition. `start` and `end` are byte positions in the
 * frame.
 */
export interface BatchFrameSection {
  readonly partition: number
  readonly recordsBefore: number
  readonly start: number
  readonly end: number
}

export function writeFrameSectionHeader(
  into: Uint8Array,
  at: number,
  { partition, recordsBefore, length }: { partition: number; recordsBefore: number; length: number },
): void {
  writeU32(into, at, partition)
  writeU32(into, at + 4, recordsBefore)
  writeU32(into, at + 8, length)
}

/**
 * Splits a frame into its JSON message and its sections. Each section holds stored batches from one partition. Returns
 * null if the frame is truncated.
 */
export function splitBatchFrame(frame: Uint8Array): { message: Uint8Array; sections: BatchFrameSection[] } | null {
  if (frame.length < FRAME_LENGTH_BYTES) return null
  let at = FRAME_LENGTH_BYTES + readU32(frame, 0)
  const message = frame.subarray(FRAME_LENGTH_BYTES, at)
  const sections: BatchFrameSection[] = []
  while (at + FRAME_SECTION_HEADER_BYTES <= frame.length) {
    const start = at + FRAME_SECTION_HEADER_BYTES
    const end = start + readU32(frame, at + 8)
    sections.push({ partition: readU32(frame, at), recordsBefore: readU32(frame, at + 4), start, end })
    at = end
  }
  return at === frame.length ? { message, sections } : null
}
