// Storage in which several processes can replace one object without overwriting each other.

import type { ArchiveStorage } from '../../../core/foundation/ports/index.ts'

/** Decides from the start of an object whether it may be replaced. */
export interface WriteCondition {
  readonly headBytes: number
  /** `head` is null if the object does not exist. */
  readonly accepts: (head: Uint8Array | null) => boolean
}

export interface ConditionalStorage extends ArchiveStorage {
  /** Writes an object if the condition holds, and resolves to whether it did. */
  putIf(name: string, bytes: Uint8Array, condition: WriteCondition): Promise<boolean>
}
