// Derives the outcome of a batch of scheduled records from the response of its target partition. The batch carries a
// producer sequence number.

import type { PartitionAppendResult } from '../../data/contracts/index.ts'

export type ScheduledBatchOutcome =
  /**
   * The batch is committed at `baseOffset`. The offset is null if the batch is so old that the partition no longer
   * tracks its offset.
   */
  | { readonly kind: 'kept'; readonly baseOffset: number | null }
  /** The partition has expired the producer's state and did not append the batch. */
  | { readonly kind: 'forgotten' }
  /** The partition no longer accepts records and did not append the batch. */
  | { readonly kind: 'retired' }
  /** The topic has been deleted. */
  | { readonly kind: 'gone' }
  /** The batch may have been appended, or may be appended later. The same batch must be resent. */
  | { readonly kind: 'unknown' }

const SEQUENCE_MODULUS = 0x1_0000_0000

export function classifyAppendResult(offered: PartitionAppendResult, sequence: number): ScheduledBatchOutcome {
  if (offered.kind === 'kept') return { kind: 'kept', baseOffset: offered.baseOffset }
  const result = offered.kind === 'refused' ? offered.refusal : offered
  switch (result.kind) {
    case 'sequence-gap': {
      // If the partition expects a later sequence number, it appended the batch long ago. If it expects an earlier
      // sequence number, the partition has lost committed records.
      const isBehind = (result.expectedSequence - sequence + SEQUENCE_MODULUS) % SEQUENCE_MODULUS < SEQUENCE_MODULUS / 2
      return isBehind ? { kind: 'kept', baseOffset: null } : { kind: 'forgotten' }
    }
    // A partition knows a later producer epoch only if `__schedules` has lost records.
    case 'producer-fenced':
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
