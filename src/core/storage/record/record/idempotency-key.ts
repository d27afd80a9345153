// The rule for a record's own idempotency key, which the broker and the client share.

import { limits } from '../../../foundation/base/index.ts'

const IDEMPOTENCY_KEY = new RegExp(`^\\P{Surrogate}{1,${limits.IDEMPOTENCY_KEY_CHARS_MAX}}$`, 'u')

/** Returns an error message if `key` cannot be the idempotency key of a record. */
export function validateRecordIdempotencyKey(key: unknown): string | null {
  const charsMax = limits.IDEMPOTENCY_KEY_CHARS_MAX
  return typeof key === 'string' && IDEMPOTENCY_KEY.test(key)
    ? null
    : `idempotencyKey must be a string of 1 to ${charsMax} characters`
}
