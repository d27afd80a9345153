// Debouncing: a record replaces the pending record with the same debounce id and inherits its deadline. The deadline is
// stored in each record, so it survives the compaction of the records that were replaced.

import type { TopicId } from '../../../foundation/base/index.ts'
import { type Debounce, ScheduledRecordChunk } from './scheduled-record-buffer.ts'
import { writeDebounceTimes } from './scheduled-record.ts'

/** The prefix of debounce ids in a topic's id index. The ids that clients assign to records cannot start with it. */
export const DEBOUNCE_ID_PREFIX = '~debounce-'

/** A pending record that has a debounce id. */
export interface DebouncedRecord {
  readonly place: number
  readonly topicId: TopicId
  /** The id of the record itself, if any. */
  readonly id: string | null
  readonly debounce: Debounce
}

/** A delivery time that differs from the requested one. `index` is the number of the record in its request. */
export interface MovedDelivery {
  readonly index: number
  readonly deliverAt: number
}

interface DebounceResult {
  /** The records to store, with their final delivery times and deadlines. */
  readonly parts: readonly ScheduledRecordChunk[]
  readonly replaced: ReadonlySet<DebouncedRecord>
  readonly moved: readonly MovedDelivery[]
  /** Number of debounced records that replace no other record. */
  readonly addedCount: number
}

export function debounceIndexId(debounceId: string): string {
  return DEBOUNCE_ID_PREFIX + debounceId
}

/** Determines which pending records the new records replace, and when the new ones are due. Does not modify `parts`. */
export function debounceRecords(
  parts: readonly ScheduledRecordChunk[],
  now: number,
  findReplaceable: (debounceId: string) => DebouncedRecord | undefined,
): DebounceResult {
  const replaced = new Set<DebouncedRecord>()
  const moved: MovedDelivery[] = []
  let addedCount = 0
  let firstIndex = 0
  const debouncePart = (part: ScheduledRecordChunk, debounces: ReadonlyMap<number, Debounce>): ScheduledRecordChunk => {
    const copy = new ScheduledRecordChunk(part.bytes.slice(0, part.end))
    for (let i = 0; i < part.count; i++) {
      const value = copy.bytes.subarray(part.startOf(i), part.endOf(i))
      let debounce = debounces.get(i)
      let deliverAt = part.dueTimes[i]
      if (debounce !== undefined) {
        const earlier = findReplaceable(debounce.id)
        if (earlier === undefined) addedCount++
        else replaced.add(earlier)
        // Neither time may be in the past, or the record could overtake an overdue record with the same debounce id.
        const deadline = Math.max(now, Math.min(debounce.deadline, earlier?.debounce.deadline ?? Infinity))
        deliverAt = Math.max(now, Math.min(deliverAt, deadline))
        debounce = { id: debounce.id, deadline }
        writeDebounceTimes(value, deliverAt, deadline)
        if (deliverAt !== part.dueTimes[i]) moved.push({ index: firstIndex + i, deliverAt })
      }
      copy.add(value.length, part.ids[i], deliverAt, part.delays[i], debounce)
    }
    return copy
  }
  const final = parts.map((part) => {
    const result = part.debounces === null ? part : debouncePart(part, part.debounces)
    firstIndex += part.count
    return result
  })
  return { parts: final, replaced, moved, addedCount }
}
