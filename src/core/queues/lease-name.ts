// Generates random names for leases and their timers. The names must be unguessable, because a receipt is validated by
// its lease name.

import { letters } from '../base/index.ts'
import type { Random } from '../ports/index.ts'

/** Length of a name. Each character carries 5 random bits. */
const CHARS = 16

export function newLeaseName(random: Random): string {
  const bytes = new Uint8Array(CHARS)
  random.fill(bytes)
  return letters(bytes)
}
