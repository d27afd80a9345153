// Validation rules for record fields, shared by HTTP, WebSockets and the client library, which applies them before
// batching. Each function returns an error message fragment, or null if the value is valid.

import { limits } from '../../../foundation/base/index.ts'

/**
 * Timestamps in this range are probably in seconds (the years 1973 to 2286). As milliseconds they would fall in early
 * 1970.
 */
export const TIMESTAMP_IN_SECONDS_MIN = 100_000_000
export const TIMESTAMP_IN_SECONDS_MAX = 10_000_000_000
const encoder = new TextEncoder()

/** Rejects unpaired surrogates. UTF-8 encoding replaces them, so different strings would produce the same bytes. */
export function validateSurrogatePairs(text: string): string | null {
  return text.isWellFormed() ? null : 'the text contains an unpaired surrogate, which cannot be encoded as UTF-8'
}

export function validateRecordTimestamp(ms: number): string | null {
  if (!Number.isInteger(ms) || ms < 0) return 'must be a non-negative integer Unix time in milliseconds'
  if (ms >= TIMESTAMP_IN_SECONDS_MIN && ms < TIMESTAMP_IN_SECONDS_MAX)
    return 'looks like seconds, but a timestamp must be in milliseconds'
  if (ms > limits.TIMESTAMP_MS_MAX) return 'is after the year 9999; a timestamp must be in milliseconds'
  return null
}

export function validateRecordTtl(ms: number): string | null {
  if (!Number.isInteger(ms) || ms < 1) return 'the ttl must be a positive integer number of milliseconds'
  return ms > limits.TTL_MS_MAX ? `the ttl must be at most ${limits.TTL_MS_MAX} ms` : null
}

export function validateRecordTag(tag: string): string | null {
  if (tag === '') return 'a tag must not be empty'
  const error = validateSurrogatePairs(tag)
  if (error !== null) return error
  if (tag.length <= limits.TAG_BYTES_MAX / 3) return null
  return encoder.encode(tag).length > limits.TAG_BYTES_MAX
    ? `the tag exceeds the limit of ${limits.TAG_BYTES_MAX} bytes`
    : null
}
