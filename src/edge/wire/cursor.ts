// Reads the cursor of a request.

import { type CursorEntry, decodeCursor, limits } from '../../core/foundation/base/index.ts'
import { Problem } from './problems/problem.ts'

export function readCursor(text: string, parameter = 'cursor'): CursorEntry[] | Problem {
  const entries = text.length > limits.CURSOR_BYTES_MAX ? 'is longer than 16 KiB' : decodeCursor(text)
  if (typeof entries !== 'string') return entries
  return new Problem(
    'malformed',
    `${parameter} ${entries}. Use the cursor from a response, or partition.offset pairs such as 0.42_1.17 (partition` +
      ' 0 at offset 42, partition 1 at offset 17).',
    { parameter },
  )
}
