// What the edge can ask of scheduled records, and what it is told.

import type { TopicId } from '../base/index.ts'
import type { ScheduledFields } from './machine/scheduled-record.ts'
import type { ScheduleRefusal } from './machine/commands.ts'
import type { CoordinatorRefusal } from '../coordinator/index.ts'

export type SchedulesRefusal =
  | ScheduleRefusal
  | CoordinatorRefusal
  /** Of a schedule. */
  | { readonly kind: 'cron-without-topic'; readonly topic: string }
  /** Of one request, which is kept wholly or not at all. */
  | { readonly kind: 'too-many-at-once'; readonly recordsMax: number; readonly bytesMax: number }
  /** Not all brokers of the cluster know scheduled records. */
  | { readonly kind: 'schedules-need-upgrade'; readonly featureLevel: number; readonly needed: number }

/** Asks the coordinator of a topic on another broker to keep records, all or none. */
export interface KeepAsk {
  readonly topicId: TopicId
  readonly records: readonly SentScheduled[]
}

export interface SentScheduled {
  /** In the form in which it is kept, as Base64. */
  readonly record: string
  /** It is due so long after this broker has it; null: at the time that it holds. Clocks of brokers differ. */
  readonly delayMs: number | null
}

/** In the order in which they were given. */
export interface KeptScheduled {
  readonly kind: 'kept-scheduled'
  readonly places: readonly number[]
}

/** A scheduled record by the name that its sender gave, or by its place where it has none. */
export type ScheduledName = { readonly id: string } | { readonly place: number }

/** When a record that waits is due, and its place: lists are in this order. */
export interface DuePlace {
  readonly dueMs: number
  readonly place: number
}

export interface ScheduledPage {
  readonly scheduled: readonly FoundScheduled[]
  /** The last one that was looked at; null: nothing lies behind it. */
  readonly after: DuePlace | null
}

export interface FoundScheduled extends ScheduledFields {
  readonly place: number
  /** One stored batch with the record alone. */
  readonly batch: Uint8Array
}
