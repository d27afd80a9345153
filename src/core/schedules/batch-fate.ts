// What became of a numbered batch of scheduled records, from what its partition has said.

import type { Offered } from '../contracts/index.ts'

export type BatchFate =
  /** It is committed in the partition, and from which offset on; null: it was there long ago, and nobody knows any more where. */
  | { readonly kind: 'kept'; readonly baseOffset: number | null }
  /** The partition does not know the producer any more, and has not taken the batch. */
  | { readonly kind: 'forgotten' }
  /** The partition takes nothing new any more, and has not taken the batch. */
  | { readonly kind: 'retired' }
  /** The topic is deleted. */
  | { readonly kind: 'gone' }
  /** It may be there or not, or may be there soon: the same batch is to be sent again. */
  | { readonly kind: 'unknown' }

const SEQUENCES = 0x1_0000_0000

export function fateOf(offered: Offered, sequence: number): BatchFate {
  if (offered.kind === 'kept') return { kind: 'kept', baseOffset: offered.baseOffset }
  const told = offered.kind === 'refused' ? offered.refusal : offered
  switch (told.kind) {
    case 'sequence-gap': {
      // Behind what comes next there, it has been there for long; before it, the partition has lost what was committed.
      const isBehind = (told.expectedSequence - sequence + SEQUENCES) % SEQUENCES < SEQUENCES / 2
      return isBehind ? { kind: 'kept', baseOffset: null } : { kind: 'forgotten' }
    }
    case 'producer-unknown':
      return { kind: 'forgotten' }
    case 'retiring':
    case 'partition-retiring':
    case 'partition-removed':
    case 'unknown-partition':
      return { kind: 'retired' }
    default:
      return { kind: 'unknown' }
  }
}
