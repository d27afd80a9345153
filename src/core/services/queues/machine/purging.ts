// Decides the purge of a queue. The first decision moves all positions. If the queue tracks too many records for one
// decision, it is marked as purging and delivers nothing until later decisions have removed the rest.

import type { TimerChange } from '../../../foundation/machine/index.ts'
import type { PurgeQueueCommand, QueueCommand } from './commands.ts'
import { type QueueDecision, rejectQueueCommand } from './decision.ts'
import type { QueueState } from './queue.ts'
import { queuePositionRecord, type QueueRecord } from './records.ts'

const BLOCKS_PER_DECISION = 1_000
/** The delay after which a purge continues by itself, in case its request has ended. */
const CONTINUE_AFTER_MS = 100

export function decidePurge(queue: QueueState, { ends }: PurgeQueueCommand): QueueDecision<'purge'> {
  const { uncopied } = queue
  if (uncopied > 0) return rejectQueueCommand({ kind: 'uncopied', queue: queue.name.queue, uncopied, count: 0 })
  const positions: QueueRecord[] = []
  for (const partition of new Set([...ends.keys(), ...queue.partitions.keys()])) {
    // The queue may have read further since the end offsets were looked up.
    const nextOffset = Math.max(ends.get(partition) ?? 0, queue.partitions.get(partition)?.nextOffset ?? 0)
    positions.push(queuePositionRecord(queue.name, partition, nextOffset, []))
  }
  return removeBlocks(queue, positions)
}

export function decideContinuePurge(queue: QueueState): QueueDecision<'continue-purge'> {
  if (queue.record!.isPurging === true) return removeBlocks(queue, [])
  return { records: [], reply: { kind: 'purged', isMore: false } }
}

export function continuePurgeTimer(queue: QueueState): TimerChange<QueueCommand> {
  const command = { kind: 'continue-purge', ...queue.name } as const
  return { timer: queue.timerName('~purge'), afterMs: CONTINUE_AFTER_MS, command }
}

/** Builds a decision that consists of `records` and the removal of the next blocks. */
function removeBlocks(queue: QueueState, records: QueueRecord[]): QueueDecision<'continue-purge'> {
  const { isPurging = false, ...settled } = queue.record!
  let left = BLOCKS_PER_DECISION
  for (const known of queue.partitions.values()) {
    for (const tombstone of queue.recordTombstones(known)) {
      if (left-- === 0) {
        if (!isPurging) records.unshift({ ...settled, isPurging: true })
        return { records, reply: { kind: 'purged', isMore: true }, timers: [continuePurgeTimer(queue)] }
      }
      records.push(tombstone)
    }
  }
  if (isPurging) records.push(settled)
  return { records, reply: { kind: 'purged', isMore: false } }
}
