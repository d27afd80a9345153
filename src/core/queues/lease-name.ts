// Names of leases, and of the timers that end them. A receipt is checked by the name of its lease, so nobody may guess one.

import { letters } from '../base/index.ts'
import type { Random } from '../ports/index.ts'

/** Of 5 random bits each. */
const CHARS = 16

export function newLeaseName(random: Random): string {
  const bytes = new Uint8Array(CHARS)
  random.fill(bytes)
  return letters(bytes)
}
