// Decides the purge of a queue. The first decision moves all positions. If the queue tracks too many records for one
// decision, it is marked as purging and delivers nothing until later decisions have removed the rest.

import type { TimerChange } from '../../../../foundation/machine/index.ts'
import type { PurgeQueueCommand, QueueCommand } from '../commands.ts'
import { type QueueDecision, rejectQueueCommand } from './decision.ts'
import type { QueueState } from '../state/queue.ts'
import {
  queuePositionRecord,
  type QueueRecord,
  type RequestMark,
  type UnacknowledgedOffsetRange,
} from '../stored/records.ts'
import { assert } from '../../../../foundation/base/index.ts'
import type { QueuePartition } from '../state/queue-partition.ts'
import { type Departure, type DepartureCause, DepartureList, departureOfUnread } from './departures.ts'
import { addRequestMark, findRequestMark } from './repeats.ts'

type Run = Pick<UnacknowledgedOffsetRange, 'offset' | 'count' | 'state'>

const BLOCKS_PER_DECISION = 1_000
/** A decision removes no further block once the endings of its jobs have this size. */
const ENDING_BYTES_PER_DECISION = 400 * 1024
/** The delay after which a purge continues by itself, in case its request has ended. */
const CONTINUE_AFTER_MS = 100

export function decidePurge(
  queue: QueueState,
  { ends, epochs, gaps, mark }: PurgeQueueCommand,
): QueueDecision<'purge'> {
  const { uncopied } = queue
  const { isPurging = false } = queue.record!
  if (findRequestMark(queue, mark) !== undefined)
    return { records: [], departures: [], reply: { kind: 'purged', isMore: isPurging, isRepeat: true } }
  if (uncopied > 0) return rejectQueueCommand({ kind: 'uncopied', queue: queue.name.queue, uncopied, count: 0 })
  const positions: QueueRecord[] = []
  const departures: Departure[] = []
  for (const partition of new Set([...ends.keys(), ...queue.partitions.keys()])) {
    // The queue may have read further since the end offsets were looked up.
    const nextOffset = Math.max(ends.get(partition) ?? 0, queue.partitions.get(partition)?.nextOffset ?? 0)
    const known = queue.partitions.get(partition)?.view
    const unread = departureOfUnread(queue, partition, known?.nextOffset ?? 0, nextOffset, causeOfPurge(queue, 'ready'))
    const deferred = queue.partitions.get(partition)?.deferred ?? []
    if (deferred.length > 0) {
      const backlog = { partition, from: Math.min(...deferred.map(({ offset }) => offset)), until: unread.from }
      departures.push({ ...backlog, cause: 'purged', count: known!.deferredCount, vagueEnding: 'key-backlog' })
    }
    // Any offset that the queue has read since the count may have been one of the gaps.
    const { from = 0, count = 0 } = gaps?.get(partition) ?? {}
    const gapCount = Math.max(0, Math.min(unread.count, count - Math.max(0, unread.from - from)))
    departures.push({ ...unread, count: unread.count - gapCount })
    const epoch = nextOffset === ends.get(partition) ? epochs?.get(partition) : queue.partitions.get(partition)?.epoch
    positions.push(queuePositionRecord(queue.name, partition, nextOffset, [], epoch))
  }
  const marks = mark === undefined ? undefined : addRequestMark(queue, { mark })
  const decision = removeBlocks(queue, positions, marks)
  return { ...decision, departures: [...decision.departures, ...departures] }
}

export function decideContinuePurge(queue: QueueState): QueueDecision<'continue-purge'> {
  if (queue.record!.isPurging === true) return removeBlocks(queue, [])
  return { records: [], departures: [], reply: { kind: 'purged', isMore: false } }
}

export function continuePurgeTimer(queue: QueueState): TimerChange<QueueCommand> {
  const command = { kind: 'continue-purge', ...queue.name } as const
  return { timer: queue.timerName('~purge'), afterMs: CONTINUE_AFTER_MS, command }
}

/** Builds a decision that consists of `records` and the removal of the next blocks. It stores `requestMarks`, if given. */
function removeBlocks(
  queue: QueueState,
  records: QueueRecord[],
  requestMarks?: RequestMark[],
): QueueDecision<'continue-purge'> {
  const { isPurging = false, ...settled } = { ...queue.record!, ...(requestMarks && { requestMarks }) }
  const departures = new DepartureList(queue)
  let left = BLOCKS_PER_DECISION
  for (const known of queue.partitions.values()) {
    for (const tombstone of queue.recordTombstones(known)) {
      if (left-- === 0 || departures.bytes > ENDING_BYTES_PER_DECISION) {
        if (!isPurging || requestMarks !== undefined) records.unshift({ ...settled, isPurging: true })
        return {
          records,
          departures: departures.all,
          reply: { kind: 'purged', isMore: true },
          timers: [continuePurgeTimer(queue)],
        }
      }
      records.push(tombstone)
      for (const departure of describePurged(queue, known.partition, listPurgedRuns(known, tombstone)))
        departures.add(departure)
    }
  }
  if (isPurging || requestMarks !== undefined) records.push(settled)
  return { records, departures: departures.all, reply: { kind: 'purged', isMore: false } }
}

function causeOfPurge({ record }: QueueState, state: Run['state']): DepartureCause {
  return state === 'ready' && !record!.settings.deadLetterExpired ? 'purged-waiting' : 'purged'
}

function listPurgedRuns(known: QueuePartition, tombstone: QueueRecord): readonly Run[] {
  if (tombstone.kind === 'evicted')
    return known.evicted.offsetsOf(tombstone.page).map((offset) => ({ offset, count: 1, state: 'dead' }))
  assert(tombstone.kind === 'block-removed', 'a purge removes blocks and evicted pages')
  return known.runsOf(tombstone.block)
}

/** Joins adjacent runs, because a queue with keys has a run for each job. */
function describePurged(queue: QueueState, partition: number, runs: readonly Run[]): Departure[] {
  const departures: Departure[] = []
  for (const { offset, count, state } of runs) {
    const [last, cause] = [departures.at(-1), causeOfPurge(queue, state)]
    const from = last?.until === offset && last.cause === cause ? departures.pop()!.from : offset
    departures.push({ cause, partition, from, until: offset + count, count: offset + count - from })
  }
  return departures
}
