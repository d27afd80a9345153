// Counts or cancels all pending records of one topic. Both scan the topic's timing wheel, in steps that do not block the
// event loop, so their cost grows with the number of records.

import type { TopicId } from '../../foundation/base/index.ts'
import type { CancelScheduledRecordsCommand } from './machine/commands.ts'
import { DEBOUNCE_ID_PREFIX } from './machine/debounce.ts'
import type { ScheduleMachine } from './machine/schedule-machine.ts'
import type { TopicScheduledRecords } from './machine/topic-schedule.ts'
import type { PendingCount, ScheduledRecordCount, ScheduleServiceRefusal } from './requests.ts'
import type { ScheduleCoordinator } from './schedule-coordinator.ts'

/** The prefix of the ids of delayed copies, such as a consumer group's retries. Clients cannot use or cancel these ids. */
export const DELAYED_COPY_ID_PREFIX = '~copy-'

const CANCELLED_PER_COMMAND = 500
const IDS_PER_STEP = 10_000

/** Counts the records whose delivery has not started. */
export async function countPendingRecords(
  coordinator: ScheduleCoordinator,
  topicId: TopicId,
  yieldToEventLoop: () => Promise<void>,
): Promise<ScheduledRecordCount | ScheduleServiceRefusal> {
  const settled = await coordinator.submit({ kind: 'settle' })
  if (settled.kind !== 'done') return settled as ScheduleServiceRefusal
  const { machine } = coordinator
  const { count } = await countWaiting(machine, machine.topic(topicId), yieldToEventLoop)
  return { kind: 'scheduled-count', count }
}

export async function countWaiting(
  machine: ScheduleMachine,
  topic: TopicScheduledRecords | null,
  yieldToEventLoop: () => Promise<void>,
): Promise<PendingCount> {
  let count = 0
  const cancelled = new Map<string, number>()
  const steps = topic?.due.scanAll((position) => {
    if (!machine.isWaiting(position)) return
    count++
    if (machine.cancellations.size === 0) return
    for (const queue of machine.cancellations.get(position)?.queues ?? [])
      cancelled.set(queue, (cancelled.get(queue) ?? 0) + 1)
  })
  for (const _ of steps ?? []) await yieldToEventLoop()
  return { count, cancelled }
}

/** Cancels the records that were stored before this call and whose delivery has not started, except delayed copies. */
export async function cancelPendingRecords(
  coordinator: ScheduleCoordinator,
  topicId: TopicId,
  yieldToEventLoop: () => Promise<void>,
): Promise<ScheduledRecordCount | ScheduleServiceRefusal> {
  const settled = await coordinator.submit({ kind: 'settle' })
  if (settled.kind !== 'done') return settled as ScheduleServiceRefusal
  const { machine, stored } = coordinator
  const end = stored.committedEnd
  const topic = machine.topic(topicId)
  const copies = new Set<number>()
  const selected: CancelScheduledRecordsCommand['records'][number][] = []
  let count = 0
  const select = (place: number, id: string | null): void => {
    if (place < end && machine.isWaiting(place) && !copies.has(place)) selected.push({ place, id })
  }
  const cancelSelected = async (): Promise<boolean> => {
    while (selected.length > 0) {
      const records = selected.splice(0, CANCELLED_PER_COMMAND)
      const reply = await coordinator.submit({ kind: 'cancel-many', topicId, records })
      if (reply.kind !== 'cancelled-many') return false
      count += reply.count
    }
    await yieldToEventLoop()
    // A reload may have undone changes that the scan has seen.
    return coordinator.machine === machine
  }
  // The outcome of a record must contain its id, which the wheel does not store, so records with an id come first.
  let idCount = 0
  for (const [id, place] of topic?.ids.entries() ?? []) {
    if (id.startsWith(DELAYED_COPY_ID_PREFIX)) copies.add(place)
    else if (!id.startsWith(DEBOUNCE_ID_PREFIX)) select(place, id)
    if (++idCount % IDS_PER_STEP === 0 && !(await cancelSelected())) return { kind: 'unknown-outcome' }
  }
  if (!(await cancelSelected())) return { kind: 'unknown-outcome' }
  for (const _ of topic?.due.scanAll((place) => select(place, null)) ?? [])
    if (!(await cancelSelected())) return { kind: 'unknown-outcome' }
  return (await cancelSelected()) ? { kind: 'scheduled-count', count } : { kind: 'unknown-outcome' }
}
