// The result of deciding a queue command, and the context in which it is decided.

import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { QueueCommand, QueueCommandKind, QueueRefusal, QueueReplyTo } from './commands.ts'
import type { QueueRecord } from './records.ts'
import type { QueueTotals } from './totals.ts'
import type { Removal } from './removals.ts'

export type QueueDecision<Kind extends QueueCommandKind = QueueCommandKind> = StateMachineDecision<
  QueueRecord,
  QueueReplyTo<Kind>,
  QueueCommand
> & {
  /** The amounts to add to the queue's totals, apart from those that follow from `removals`. */
  readonly counts?: Partial<Pick<QueueTotals, 'completed' | 'failed' | 'cancelled' | 'deadMoved' | 'lastRemovalAt'>>
  readonly removals?: readonly Removal[]
  /** The number of purged offsets in `removals` that had no job. */
  readonly purgedGaps?: number
}

/** The entries of the cluster's table of features that decide what a queue may store. */
export type QueueFeature =
  | 'queueControls'
  | 'settlementDetails'
  | 'queueBlocks'
  | 'deadEviction'
  | 'deathDetails'
  | 'queueDeadlines'
  | 'storedBulkOperations'
  | 'queuePositionEpochs'
  | 'storedRates'
  | 'blockPatches'
  | 'jobOutcomes'
  | 'fullCancellation'
  | 'storedFairness'
  | 'cancellationOrder'
  | 'cancelledIds'

/** The circumstances under which a command is decided. */
export interface DecisionContext {
  readonly now: number
  readonly has: (feature: QueueFeature) => boolean
}

/** Builds a decision that returns an error and changes nothing. */
export function rejectQueueCommand(refusal: QueueRefusal): { records: []; reply: QueueRefusal } {
  return { records: [], reply: refusal }
}
