import type { StateMachineDecision } from '../../machine/index.ts'
import type { QueueCommand, QueueCommandKind, QueueRefusal, QueueReplyTo } from './commands.ts'
import type { QueueRecord } from './records.ts'
import type { QueueTotals } from './totals.ts'

export type QueueDecision<Kind extends QueueCommandKind = QueueCommandKind> = StateMachineDecision<
  QueueRecord,
  QueueReplyTo<Kind>,
  QueueCommand
> & {
  /** The amounts to add to the queue's totals, and the cause of any loss. */
  readonly counts?: Partial<Omit<QueueTotals, 'lostAt'>>
}

/** Builds a decision that returns an error and changes nothing. */
export function rejectQueueCommand(refusal: QueueRefusal): { records: []; reply: QueueRefusal } {
  return { records: [], reply: refusal }
}
