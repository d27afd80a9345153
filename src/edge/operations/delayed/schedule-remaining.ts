// Handles the retry of a delayed produce request after some of its records have finished, that is, were delivered or
// cancelled. Record ids derive from the Idempotency-Key, and the id of a finished record cannot be reused, so the
// entire retry would be rejected. The retry cannot simply report success either, because a broker failure may have
// interrupted the first request between two batches. Batches are appended in order, so all records up to the last
// finished one were stored. The records after it are scheduled again and replace any pending copies.

import type { TopicId } from '../../../core/foundation/base/index.ts'
import {
  type DelayedProduceSession,
  ScheduledRecordBuffer,
  type ScheduledRecordChunk,
} from '../../../core/services/schedules/index.ts'
import type { Broker } from '../broker.ts'

type ScheduleResult = Awaited<ReturnType<DelayedProduceSession['finish']>>

const CONCURRENT_RECORDS_MAX = 100

interface PartRecord {
  readonly part: ScheduledRecordChunk
  readonly i: number
}

/**
 * Completes a retried request if some of its records were already delivered or cancelled. `first` is the result of
 * trying to schedule all records again. That attempt is rejected if a record id derived from `key` is already in use by
 * a delivered or cancelled record. This function then finds the last such record and schedules the records after it. In
 * all other cases, it returns `first` unchanged.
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
  if (topic.partitions.some(({ losses }) => losses !== undefined)) return scheduleEach(schedules, topic.id, rest)
  for (;;) {
    // A rejected request stores nothing, and its error identifies the first record that was already delivered or
    // cancelled. Submit the records in reverse order to find the last such record.
    const backwards = await schedules.schedule(topic.id, copyRecords(rest.toReversed()))
    const last = endedIn(backwards)
    if (last === null) return withoutMoved(backwards)
    rest = rest.slice(rest.findIndex(({ part, i }) => part.ids[i] === last) + 1)
    if (rest.length === 0) return { kind: 'kept-scheduled', places: [] }
    const result = await schedules.schedule(topic.id, copyRecords(rest))
    if (endedIn(result) === null) return withoutMoved(result)
  }
}

/** Schedules each unfinished record separately, because a data loss can discard a record before a finished one. */
async function scheduleEach(
  schedules: Broker['schedules'],
  topicId: TopicId,
  records: readonly PartRecord[],
): Promise<ScheduleResult> {
  for (let at = 0; at < records.length; at += CONCURRENT_RECORDS_MAX) {
    const some = records.slice(at, at + CONCURRENT_RECORDS_MAX)
    const results = await Promise.all(some.map((one) => schedules.schedule(topicId, copyRecords([one]))))
    if (results.some(({ kind }) => kind !== 'kept-scheduled' && kind !== 'scheduled-ended'))
      return { kind: 'unknown-outcome' }
  }
  return { kind: 'kept-scheduled', places: [] }
}

/** Removes the changed delivery times, whose indexes refer to a copy of the records and not to the request. */
function withoutMoved(result: ScheduleResult): ScheduleResult {
  return result.kind === 'kept-scheduled' ? { ...result, moved: [] } : result
}

function copyRecords(records: readonly PartRecord[]): ScheduledRecordBuffer {
  const copy = new ScheduledRecordBuffer()
  for (const { part, i } of records) {
    const stored = part.stored(i)
    const { bytes, end } = copy.partFor(stored.length)
    bytes.set(stored, end)
    copy.add(stored.length, part.ids[i], part.dueTimes[i], part.delays[i], part.debounces?.get(i))
  }
  return copy
}
