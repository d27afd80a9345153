// Rules for the parts of a record that hold however the record arrives: over HTTP, over a WebSocket, or from the client library,
// which applies them before it puts a record into a batch. Each returns what is wrong as a sentence part, or null.

import { limits } from '../../base/index.ts'

/** A timestamp with ten digits is in seconds for any year from 1973 to 2286; as milliseconds it would be a day of early 1970. */
export const SECONDS_MIN = 100_000_000
export const SECONDS_MAX = 10_000_000_000
const encoder = new TextEncoder()

/** Encoding such text would replace the half pair, so that different texts became the same bytes. */
export function surrogateFault(text: string): string | null {
  return text.isWellFormed() ? null : 'the text contains an unpaired surrogate, which cannot be encoded as UTF-8'
}

export function timestampFault(ms: number): string | null {
  if (!Number.isInteger(ms) || ms < 0) return 'must be a non-negative integer Unix time in milliseconds'
  if (ms >= SECONDS_MIN && ms < SECONDS_MAX) return 'looks like seconds, but a timestamp must be in milliseconds'
  if (ms > limits.TIMESTAMP_MS_MAX) return 'is after the year 9999; a timestamp must be in milliseconds'
  return null
}

export function ttlFault(ms: number): string | null {
  if (!Number.isInteger(ms) || ms < 1) return 'the ttl must be a positive integer number of milliseconds'
  return ms > limits.TTL_MS_MAX ? `the ttl must be at most ${limits.TTL_MS_MAX} ms` : null
}

export function tagFault(tag: string): string | null {
  if (tag === '') return 'a tag must not be empty'
  const fault = surrogateFault(tag)
  if (fault !== null) return fault
  if (tag.length <= limits.TAG_BYTES_MAX / 3) return null
  return encoder.encode(tag).length > limits.TAG_BYTES_MAX
    ? `the tag exceeds the limit of ${limits.TAG_BYTES_MAX} bytes`
    : null
}
