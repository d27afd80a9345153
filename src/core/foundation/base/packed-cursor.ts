// Encodes the positions of a topic with many partitions in a few characters each, so that the cursor fits in a URL:
//
//   p.[f<first>.]<offsetBase>.<offsetDigits>.<epochBase>.<epochDigits>.<partitions>.<digits>
//
// `digits` has two fixed-width base-64 numbers for each partition, starting at `first` or 0. The first is
// `offset - offsetBase + 1`, or 0 if the cursor omits the partition. The second is `epoch - epochBase + 1`, or 0 if the
// epoch is unknown. The header determines the length of `digits`, so a truncated cursor is always detected.

import type { TopicId } from './ids.ts'
import * as limits from './limits.ts'

export const PACKED_CURSOR_PREFIX = 'p.'
const DIGITS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-.'
const PACKED_PATTERN = /^p\.(?:f(\d{1,5})\.)?(\d{1,16})\.([1-9])\.(\d{1,16})\.([1-9])\.(\d{1,5})\.([A-Za-z0-9.-]+)$/

/**
 * A cursor's position in one partition. `topicId` is null if the user wrote the cursor by hand, which is possible on a
 * single-topic URL. `epoch` is null if it is unknown.
 */
export interface CursorEntry {
  topicId: TopicId | null
  partition: number
  offset: number
  epoch: number | null
  /** Number of offsets that were read from this partition by the poll that returned this cursor. */
  read?: number
}

type PartitionPosition = Pick<CursorEntry, 'partition' | 'offset' | 'epoch'>

/** Encodes the positions of one topic. The list must not be empty. */
export function encodePackedCursorPositions(positions: readonly PartitionPosition[]): string {
  const offsets = measureRange(positions.map(({ offset }) => offset))
  const epochs = measureRange(positions.map(({ epoch }) => epoch).filter((epoch) => epoch !== null))
  const numbers = positions.map(({ partition }) => partition)
  const end = Math.max(...numbers) + 1
  // Only a topic that has replaced many partitions needs `first`.
  const first = end > limits.PARTITIONS_PER_TOPIC_MAX ? Math.min(...numbers) : 0
  const count = end - first
  const cells = new Array<string>(count).fill(encodeNumber(0, offsets.digits + epochs.digits))
  for (const { partition, offset, epoch } of positions) {
    cells[partition - first] =
      encodeNumber(offset - offsets.base + 1, offsets.digits) +
      encodeNumber(epoch === null ? 0 : epoch - epochs.base + 1, epochs.digits)
  }
  const prefix = first === 0 ? PACKED_CURSOR_PREFIX : `${PACKED_CURSOR_PREFIX}f${first}.`
  return prefix + [offsets.base, offsets.digits, epochs.base, epochs.digits, count, cells.join('')].join('.')
}

/** Decodes the positions of one topic. Returns null if the text is invalid or contains no position. */
export function decodePackedCursorPositions(text: string, topicId: TopicId): CursorEntry[] | null {
  const found = PACKED_PATTERN.exec(text)
  if (found === null) return null
  const [offsetBase, offsetDigits, epochBase, epochDigits, count] = found.slice(2, 7).map(Number)
  const first = Number(found.at(1) ?? 0)
  const digits = found[7]
  const width = offsetDigits + epochDigits
  if (first + count > limits.LIFETIME_PARTITIONS_MAX || digits.length !== count * width) return null
  const entries: CursorEntry[] = []
  for (let i = 0; i < count; i++) {
    const offsetCode = decodeNumber(digits, i * width, offsetDigits)
    if (offsetCode === 0) continue
    const epochCode = decodeNumber(digits, i * width + offsetDigits, epochDigits)
    const offset = offsetBase + (offsetCode - 1)
    const epoch = epochCode === 0 ? null : epochBase + (epochCode - 1)
    if (!Number.isSafeInteger(offset) || !Number.isSafeInteger(epoch ?? 0)) return null
    entries.push({ topicId, partition: first + i, offset, epoch })
  }
  return entries.length === 0 ? null : entries
}

/**
 * Returns the smallest value as the base, and the number of digits needed to encode any of the values relative to that
 * base.
 */
function measureRange(values: readonly number[]): { base: number; digits: number } {
  if (values.length === 0) return { base: 0, digits: 1 }
  const base = Math.min(...values)
  const largestCode = Math.max(...values) - base + 1
  let digits = 1
  while (64 ** digits <= largestCode) digits++
  return { base, digits }
}

function encodeNumber(value: number, digits: number): string {
  let text = ''
  for (let rest = value; text.length < digits; rest = Math.floor(rest / 64)) text = DIGITS[rest % 64] + text
  return text
}

function decodeNumber(text: string, at: number, digits: number): number {
  let value = 0
  for (let i = at; i < at + digits; i++) value = value * 64 + DIGITS.indexOf(text[i])
  return value
}
