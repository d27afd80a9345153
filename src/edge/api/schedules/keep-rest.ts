// The repeat of a request with records for later whose end was lost, where some of them are delivered or cancelled by now. Their names,
// which come from the Idempotency-Key, are refused then, and with them all of the repeat. Yet the first request may have been kept only in
// part: its batches go into the log in order, and a broker may be lost between two. So all records up to the last that has ended are
// there, and those behind it are kept anew, in the place of themselves where they wait.

import type { Broker } from '../../../core/broker/index.ts'
import { type ScheduleSession, NewScheduled, type ScheduledPart } from '../../../core/schedules/index.ts'

type Kept = Awaited<ReturnType<ScheduleSession['finish']>>

interface PartRecord {
  readonly part: ScheduledPart
  readonly i: number
}

/** `first`: what became of all records of the session. It stands, unless it says that one has ended which `key` has named. */
export async function keepRest(
  schedules: Broker['schedules'],
  { topic, records }: ScheduleSession,
  key: string,
  first: Kept,
): Promise<Kept> {
  const endedIn = (kept: Kept): string | null =>
    kept.kind === 'scheduled-ended' && kept.id?.startsWith(`${key}.`) === true ? kept.id : null
  if (endedIn(first) === null) return first
  let rest = records.parts.flatMap((part) => part.ids.map((_, i): PartRecord => ({ part, i })))
  for (;;) {
    // A refusal changes nothing, and names the first record that has ended: backwards that is the last.
    const backwards = await schedules.keep(topic.id, copyOf(rest.toReversed()))
    const last = endedIn(backwards)
    if (last === null) return backwards
    rest = rest.slice(rest.findIndex(({ part, i }) => part.ids[i] === last) + 1)
    if (rest.length === 0) return { kind: 'kept-scheduled', places: [] }
    const kept = await schedules.keep(topic.id, copyOf(rest))
    if (endedIn(kept) === null) return kept
  }
}

function copyOf(records: readonly PartRecord[]): NewScheduled {
  const copy = new NewScheduled()
  for (const { part, i } of records) {
    const stored = part.stored(i)
    const { bytes, end } = copy.partFor(stored.length)
    bytes.set(stored, end)
    copy.add(stored.length, part.ids[i], part.dueTimes[i], part.delays[i])
  }
  return copy
}
