// The result of deciding a queue command, and the context in which it is decided.

import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { QueueCommand, QueueCommandKind, QueueRefusal, QueueReplyTo } from './commands.ts'
import type { QueueRecord } from './records.ts'
import type { QueueTotals } from './totals.ts'

export type QueueDecision<Kind extends QueueCommandKind = QueueCommandKind> = StateMachineDecision<
  QueueRecord,
  QueueReplyTo<Kind>,
  QueueCommand
> & {
  /** The amounts to add to the queue's totals, and the cause of any loss. */
  readonly counts?: Partial<Omit<QueueTotals, 'lostAt' | 'operations'>>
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

/** The circumstances under which a command is decided. */
export interface DecisionContext {
  readonly now: number
  readonly has: (feature: QueueFeature) => boolean
}

/** Builds a decision that returns an error and changes nothing. */
export function rejectQueueCommand(refusal: QueueRefusal): { records: []; reply: QueueRefusal } {
  return { records: [], reply: refusal }
}
