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

/** The circumstances under which a command is decided. */
export interface DecisionContext {
  readonly now: number
  /** Whether the cluster's feature level allows deferred keys. */
  readonly mayDefer: boolean
  /** Whether it allows storing a waiting record's `dueAt` and `unexplainedCount`. */
  readonly canStoreDetails: boolean
  /** Whether it allows the fields of feature level 8. */
  readonly hasLevel8: boolean
}

/** Builds a decision that returns an error and changes nothing. */
export function rejectQueueCommand(refusal: QueueRefusal): { records: []; reply: QueueRefusal } {
  return { records: [], reply: refusal }
}
