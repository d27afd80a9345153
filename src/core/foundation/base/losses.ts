// The history of a partition's accepted data losses. After a loss, new records reuse the offsets of the lost ones, so
// a stored offset is meaningful only together with the part of this history that its owner has already accounted for.

import { isBugInjected } from './injected-bugs.ts'
import { isCount, isPositiveInteger, listOf, objectWith } from './schema.ts'

/** One data loss that an operator accepted. A history lists its losses in ascending order of epoch and offset. */
export interface PartitionLoss {
  /** The epoch at which the loss was accepted. Lost records have a lower leader epoch, and new ones a higher one. */
  readonly epoch: number
  /** The offset at which the partition resumed. Null until its leader has reported it. */
  readonly offset: number | null
  /**
   * The lowest offset at which an acknowledged record may be missing. It is below `offset` if the leader did not know
   * that the end of its log was committed. An earlier leader may have acknowledged other records at those offsets.
   */
  readonly lostFrom?: number | undefined
}

export const NO_LOSSES: readonly PartitionLoss[] = []
/** Maximum length of a partition's loss history. The oldest loss is dropped first. */
export const LOSSES_MAX = 16
/**
 * The amount by which a restore raises the epochs of the original cluster. That cluster may have kept running after the
 * copy was made, so clients may have seen higher epochs.
 */
export const RESTORE_EPOCH_MARGIN = 10_000

/** Accepts the history of a partition that has resumed after each loss, as a backup stores it. */
export const isResumedLossList = listOf(objectWith({ epoch: isPositiveInteger, offset: isCount }), LOSSES_MAX)

/** Whether the partition serves no requests, because its leader has yet to report the offset at which it resumes. */
export function isResuming(losses: readonly PartitionLoss[] = NO_LOSSES): boolean {
  return losses.at(-1)?.offset === null
}

/** Returns the epoch of the latest loss that resumed at or below `offset`, or 0 if there is none. */
export function lossEpochOf(losses: readonly PartitionLoss[] = NO_LOSSES, offset = Infinity): number {
  return losses.findLast((loss) => loss.offset !== null && loss.offset <= offset)?.epoch ?? 0
}

/** Returns the lowest offset that was reused after `epoch`, or infinity if there is none. */
export function firstReusedOffset(losses: readonly PartitionLoss[] = NO_LOSSES, epoch: number): number {
  if (NARU_INJECT_BUGS && isBugInjected('keep-lost-positions')) return Infinity
  return losses.find((loss) => loss.epoch > epoch)?.offset ?? Infinity
}

/** Returns the epoch of the latest loss in any of these histories, even if its partition has not resumed yet. */
export function latestLossEpoch(histories: readonly (readonly PartitionLoss[] | undefined)[]): number {
  return histories.reduce((latest, losses) => Math.max(latest, losses?.at(-1)?.epoch ?? 0), 0)
}

/** Whether a loss after `lossEpoch` may have discarded the record that was then at `offset`. */
export function mayBeLost(losses: readonly PartitionLoss[], lossEpoch: number, offset: number): boolean {
  return losses.some((loss) => loss.epoch > lossEpoch && offset >= (loss.lostFrom ?? loss.offset ?? 0))
}

/** Returns the `lossEpoch` field of a stored record. The field is omitted if there has been no loss. */
export function lossEpochField(lossEpoch: number): { readonly lossEpoch: number } | null {
  return lossEpoch === 0 ? null : { lossEpoch }
}
