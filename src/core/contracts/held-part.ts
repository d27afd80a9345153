// The result of looking up an Idempotency-Key in one partition, local or remote.

import type { HeldKey } from '../partition/index.ts'

/** What one partition holds of a key, all of it committed. */
export interface HeldPart {
  readonly partition: number
  readonly held: HeldKey
  /** When the first of it was appended, by the wall clock. */
  readonly firstAppendedMs: number
}
