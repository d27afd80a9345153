// Generates random names for leases and their timers. The names must be unguessable, because a receipt is validated by
// its lease name.

import { toBase32Letters } from '../../foundation/base/index.ts'
import type { Random } from '../../foundation/ports/index.ts'

/** Length of a name. Each character carries 5 random bits. */
const LEASE_NAME_CHARS = 16

export function generateLeaseId(random: Random): string {
  const bytes = new Uint8Array(LEASE_NAME_CHARS)
  random.fill(bytes)
  return toBase32Letters(bytes)
}
