// Limits the structure of a JSON text before it is parsed. A megabyte of `{},` contains 350,000 objects, and parsing
// and validating them would block the event loop. The limits are far above the needs of any operation.

import { Problem } from '../problems/problem.ts'

/** Maximum elements in one array or fields in one object. */
const ENTRIES_MAX = 10_000
/** Maximum entries in the entire text. An assignment of 64 topics with 1,024 partitions each has about 66,000. */
const TOTAL_ENTRIES_MAX = 100_000
const CONTAINERS_MAX = 40_000

const QUOTE = 0x22
const COMMA = 0x2c
const OPEN_ARRAY = 0x5b
const BACKSLASH = 0x5c
const CLOSE_ARRAY = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/**
 * Returns an error at the first exceeded limit, or null if the text is within the limits. Does not check the syntax.
 */
export function checkJsonSize(text: string): Problem | null {
  if (text.length <= ENTRIES_MAX) return null
  const outerEntries: number[] = []
  let entries = 1
  let totalEntries = 0
  let containers = 0
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === QUOTE) {
      for (at++; at < text.length && text.charCodeAt(at) !== QUOTE; at++) if (text.charCodeAt(at) === BACKSLASH) at++
    } else if (code === OPEN_ARRAY || code === OPEN_OBJECT) {
      if (++containers > CONTAINERS_MAX) return tooLarge(`${CONTAINERS_MAX} arrays and objects`)
      outerEntries.push(entries)
      entries = 1
    } else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) {
      entries = outerEntries.pop() ?? 1
    } else if (code === COMMA) {
      if (++entries > ENTRIES_MAX) return tooLarge(`${ENTRIES_MAX} entries in one array or object`)
      if (++totalEntries > TOTAL_ENTRIES_MAX) return tooLarge(`${TOTAL_ENTRIES_MAX} entries in total`)
    }
  }
  return null
}

function tooLarge(limit: string): Problem {
  return Problem.at('', `The JSON has more than ${limit}. Send fewer entries per request.`)
}
