// An entry of the Raft log, stored as one `core/storage/log` batch. Its index is the base offset and its term is the leader
// epoch. A batch of n records takes n indices and is never split, so log ends, match indices and commit indices are
// always entry boundaries. Index 0 with term 0 denotes the empty log, and the first entry has index 1.

import type { ReplicaId } from '../replica-id.ts'

export interface RaftEntry {
  readonly index: number
  /** The number of indices that the entry takes. */
  readonly count: number
  readonly term: number
  readonly body: RaftEntryBody
}

export type RaftEntryBody =
  | { readonly kind: 'records'; readonly bytes: Uint8Array }
  /** A leader's first entry. Committing it also commits the entries of earlier terms. */
  | { readonly kind: 'noop' }
  /** Sets the complete voter set from this entry on. */
  | { readonly kind: 'voters'; readonly voters: readonly ReplicaId[] }

export function lastIndexOf(entry: RaftEntry): number {
  return entry.index + entry.count - 1
}

const ENTRY_OVERHEAD_BYTES = 80

/** Returns the size of an entry for byte limits: its payload plus a batch header. */
export function entryBytes(entry: RaftEntry): number {
  return ENTRY_OVERHEAD_BYTES + (entry.body.kind === 'records' ? entry.body.bytes.length : 0)
}
