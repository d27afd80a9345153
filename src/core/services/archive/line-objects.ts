// A line-based object format for small, mutable metadata. Each write replaces the entire object. The last line is the
// word `end` and a checksum. The checksum is the CRC-32 of all preceding bytes, written as eight hexadecimal digits.
// Earlier versions wrote `end` without a checksum, which is also accepted.

import { concatBytes, TimeSlicer } from '../../foundation/base/index.ts'
import type { Clock, Codec } from '../../foundation/ports/index.ts'
import type { ArchiveStore } from './archive-store.ts'

const READ_BYTES = 4 * 1024 * 1024
/** Bytes to copy between yields to the event loop. */
const STEP_BYTES = 64 * 1024
const NEWLINE = 10
const END_BYTES = 'end 00000000\n'.length
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Encodes lines as an object with a checksum trailer. The lines must not contain line breaks. */
export async function encodeLineDelimitedObject(
  lines: Iterable<Uint8Array>,
  clock: Clock,
  codec: Codec,
): Promise<Uint8Array> {
  const slices = new TimeSlicer(clock)
  const all = [...lines]
  const bytes = new Uint8Array(all.reduce((sum, { length }) => sum + length + 1, END_BYTES))
  let at = 0
  let pauseAt = STEP_BYTES
  for (const line of all) {
    bytes.set(line, at)
    at += line.length
    bytes[at++] = NEWLINE
    if (at < pauseAt) continue
    pauseAt = at + STEP_BYTES
    await slices.pause()
  }
  bytes.set(encoder.encode(`${formatTrailer(bytes.subarray(0, at), codec)}\n`), at)
  return bytes
}

/** Reads the lines of an object. Returns null if it is truncated or corrupt. Rejects with `ArchiveError`. */
export async function readLineDelimitedObject(
  store: ArchiveStore,
  name: string,
  codec: Codec,
): Promise<Uint8Array[] | null> {
  const pieces: Uint8Array[] = []
  for (let at = 0; ; at += READ_BYTES) {
    const piece = await store.read(name, at, at + READ_BYTES)
    pieces.push(piece)
    if (piece.length < READ_BYTES) break
  }
  const bytes = concatBytes(pieces)
  const lines: Uint8Array[] = []
  for (let at = 0; at < bytes.length;) {
    const end = bytes.indexOf(NEWLINE, at)
    if (end < 0) return null
    lines.push(bytes.subarray(at, end))
    at = end + 1
  }
  const last = lines.pop()
  if (last === undefined) return null
  const end = decoder.decode(last)
  return end === 'end' || end === formatTrailer(bytes.subarray(0, -last.length - 1), codec) ? lines : null
}

function formatTrailer(lines: Uint8Array, codec: Codec): string {
  return `end ${codec.crc32(lines).toString(16).padStart(8, '0')}`
}
