// Handles the retry of a delayed produce request whose response was lost, if some of its records have since been
// delivered or cancelled. The ids of those records derive from the Idempotency-Key and are rejected, which fails the
// entire retry. The first request may have been stored only in part, however, because its batches are appended in order
// and a broker can fail between two of them. All records up to the last finished one are therefore known to be stored.
// The later records are scheduled again and replace any pending copies.

import type { Broker } from '../../../core/broker/index.ts'
import {
  type DelayedProduceSession,
  ScheduledRecordBuffer,
  type ScheduledRecordChunk,
} from '../../../core/schedules/index.ts'

type ScheduleResult = Awaited<ReturnType<DelayedProduceSession['finish']>>

interface PartRecord {
  readonly part: ScheduledRecordChunk
  readonly i: number
}

/**
 * `first` is the result of scheduling all records in the session. It is returned unchanged, unless it reports a
 * finished record whose id derives from `key`. In that case, schedules the records after the last finished one.
 */
export async function scheduleRemainingRecords(
  schedules: Broker['schedules'],
  { topic, records }: DelayedProduceSession,
  key: string,
  first: ScheduleResult,
): Promise<ScheduleResult> {
  const endedIn = (result: ScheduleResult): string | null =>
    result.kind === 'scheduled-ended' && result.id?.startsWith(`${key}.`) === true ? result.id : null
  if (endedIn(first) === null) return first
  let rest = records.parts.flatMap((part) => part.ids.map((_, i): PartRecord => ({ part, i })))
  for (;;) {
    // A refusal has no effect and identifies the first finished record. Submitting in reverse order therefore finds the
    // last one.
    const backwards = await schedules.keep(topic.id, copyRecords(rest.toReversed()))
    const last = endedIn(backwards)
    if (last === null) return backwards
    rest = rest.slice(rest.findIndex(({ part, i }) => part.ids[i] === last) + 1)
    if (rest.length === 0) return { kind: 'kept-scheduled', places: [] }
    const result = await schedules.keep(topic.id, copyRecords(rest))
    if (endedIn(result) === null) return result
  }
}

function copyRecords(records: readonly PartRecord[]): ScheduledRecordBuffer {
  const copy = new ScheduledRecordBuffer()
  for (const { part, i } of records) {
    const stored = part.stored(i)
    const { bytes, end } = copy.partFor(stored.length)
    bytes.set(stored, end)
    copy.add(stored.length, part.ids[i], part.dueTimes[i], part.delays[i])
  }
  return copy
}
