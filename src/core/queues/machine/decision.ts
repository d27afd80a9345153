import type { StateMachineDecision } from '../../machine/index.ts'
import type { QueueCommand, QueueRefusal, QueueReply } from './commands.ts'
import type { QueueRecord } from './records.ts'

export type QueueDecision = StateMachineDecision<QueueRecord, QueueReply, QueueCommand>

/** Builds a decision that returns an error and changes nothing. */
export function rejectQueueCommand(refusal: QueueRefusal): QueueDecision {
  return { records: [], reply: refusal }
}
